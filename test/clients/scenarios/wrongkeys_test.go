package scenarios

import (
	"net/http/httputil"
	"net/url"
	"sync/atomic"
	"testing"
	"time"
)

// The first endpoint begins to refuse a key that is not from a file, as a node with an outdated auth file does.
func TestLeasesAndWaitsOutlastOneEndpointThatRefusesTheKey(t *testing.T) {
	t.Parallel()
	const ttl = 4 * time.Second
	c, issuer := startWithIssuer(t)
	var outdated atomic.Bool
	first := serve(t, &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(&url.URL{Scheme: "http", Host: c.Addr(0)})
		if outdated.Load() {
			r.Out.Header.Set("Authorization", "Bearer unknown")
		}
	}})
	env := []string{endpoints(first, c.Endpoint(0)), "HIGHWATER_API_KEY=" + issuer.Token("worker", nil)}
	waiters := c.enqueue("contested", job{}, env...)
	holders := startAll(t, job{TTLMS: ttl.Milliseconds()}, env...).expect("held")

	outdated.Store(true)
	c.outlast(ttl)

	c.finish(holders)
	c.handOver("contested", waiters)
}
