//go:build slow

package scenarios

import (
	"fmt"
	"net/http"
	"net/http/httputil"
	"net/url"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/lease"
)

// Each response takes a fifth of the TTL, as it does if a commit waits for two fsyncs of 1.5 s.
func TestTwoThousandLeasesOfEachClientSurviveASlowCluster(t *testing.T) {
	const leases, ttl = 2000, lease.DefaultTTL
	c := startCluster(t, 1)
	var isSlow atomic.Bool
	var delayed atomic.Int64
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: c.Addr(0)})
	proxy.ModifyResponse = func(*http.Response) error {
		if isSlow.Load() {
			delayed.Add(1)
			time.Sleep(ttl / 5)
		}
		return nil
	}
	endpoint := endpoints(serve(t, proxy))

	var all workers
	for _, l := range languages(t) {
		j := job{TTLMS: ttl.Milliseconds()}
		for i := range leases {
			j.Resources = append(j.Resources, fmt.Sprint(l.name, "/", i))
		}
		w := l.start(t, j, endpoint)
		for range leases {
			w.expect("held")
		}
		all = append(all, w)
	}
	isSlow.Store(true)
	c.outlast(ttl)
	isSlow.Store(false)
	if delayed.Load() == 0 {
		t.Error("no response was delayed")
	}
	for _, w := range all {
		held := 0
		for _, err := range c.admin.List(t.Context(), w.name+"/") {
			must(t, err)
			held++
		}
		if held != leases {
			t.Errorf("%s kept %d leases, want %d", w.name, held, leases)
		}
		w.finish()
	}
}
