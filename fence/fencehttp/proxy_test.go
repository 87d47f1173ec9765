package fencehttp_test

import (
	"errors"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/highwater/highwater/fence/fencehttp"
	"github.com/highwater/highwater/internal/testkit/cost"
)

func TestTokensOnEveryPath(t *testing.T) {
	for _, path := range []string{"/invoices/B", "/invoices/B/lines/7"} {
		for _, method := range []string{"PUT", "POST", "PATCH", "DELETE", "MKCOL"} {
			t.Run(method+path, func(t *testing.T) {
				s := newService(t)
				p := start(t, s)
				write := func(want, body string, h http.Header) response {
					t.Helper()
					return p.want(want, method, path, body, h)
				}
				write("200", "a", token(41))
				p.wantMark("invoices/B", 41)
				write("200", "b", token(42))
				p.wantMark("invoices/B", 42)
				n, value := s.requests(), s.value(path)
				stale := write("412 stale-token", "late", token(41))
				if stale.problem.HighWater != 42 || stale.problem.Detail != "fence stale token=41 high_water=42 resource=invoices/B" {
					t.Errorf("it says %+v", stale.problem)
				}
				write("428 token-required", "none", nil)
				for _, other := range []string{"PUT", "DELETE", "BREW"} {
					p.want("412 stale-token", other, "/invoices/B", "late", token(41))
					p.want("428 token-required", other, "/invoices/B", "none", nil)
				}
				p.wantMark("invoices/B", 42)
				if s.requests() != n || s.value(path) != value {
					t.Error("a refused write has reached the service")
				}
				for i := range 3 {
					write("200", fmt.Sprint(i), token(42))
				}
				// The mark survives a restart.
				p.down()
				p.up()
				write("412 stale-token", "late", token(41))
				write("428 token-required", "none", nil)
				write("200", "again", token(42))
			})
		}
	}
}

func TestNewerWaitsForOlder(t *testing.T) {
	s := newService(t)
	p := start(t, s)
	slow := s.hold("slow")
	old := p.begin("PUT", "/invoices/B", "slow", token(50))
	resume := receive(t, slow)
	next := p.begin("PUT", "/invoices/B", "next", token(51))
	p.marked("invoices/B", 51)
	p.put("412 stale-token", "late", 50)
	next.waiting()
	if s.requests() != 1 {
		t.Fatal("the newer write has overtaken the older")
	}
	// Other resources are not affected.
	p.want("200", "PUT", "/invoices/C", "c", token(7))
	close(resume)
	old.want("200")
	next.want("200")
	if got := s.value("/invoices/B"); got != "next" {
		t.Errorf("the value is %q", got)
	}
}

func TestWaitForOlderRequestsTimesOut(t *testing.T) {
	s := newService(t)
	p := start(t, s, func(c *fencehttp.Config) { c.DrainTimeout = 20 * time.Millisecond })
	slow := s.hold("slow")
	old := p.begin("PUT", "/invoices/B", "slow", token(50))
	resume := receive(t, slow)
	busy := p.put("503 draining", "next", 51)
	if busy.problem.Applied != "no" || busy.header.Get("Retry-After") != "1" {
		t.Errorf("it says %+v", busy)
	}
	p.wantMark("invoices/B", 51)
	p.put("412 stale-token", "late", 50)
	close(resume)
	old.want("200")
	p.put("200", "next", 51)
}

// BenchmarkCostProxy compares a request through the proxy with a direct one, to a service that does nothing. A new
// token costs an fsync, so it is measured separately.
func BenchmarkCostProxy(b *testing.B) {
	s := newService(b)
	s.handler = func(http.ResponseWriter, *http.Request) {}
	p := start(b, s)
	number := 42
	put := func(url string) error {
		a, err := send(b.Context(), http.MethodPut, url+"/invoices/B", "107", token(number))
		if err == nil && a.status != http.StatusOK {
			err = errors.New(a.String())
		}
		return err
	}
	b.Run("same token", func(b *testing.B) {
		cost.Compare(b, 1, func() error { return put(s.URL) }, func() error { return put(p.url) })
	})
	b.Run("new tokens", func(b *testing.B) {
		cost.Compare(b, 1, func() error { return put(s.URL) }, func() error {
			number++
			return put(p.url)
		})
	})
}
