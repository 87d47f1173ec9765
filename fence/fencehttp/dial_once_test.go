package fencehttp_test

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/highwater/highwater/fence/fencehttp"
	"github.com/highwater/highwater/internal/testkit/h2test"
)

// resendable are requests without a body, which net/http may send again.
var resendable = map[string]struct {
	method, path string
	header       http.Header
	guarded      bool
}{
	"a POST":                           {"POST", "/invoices/B", token(42), true},
	"a DELETE with an idempotency key": {"DELETE", "/invoices/B", token(42, "Idempotency-Key", "k"), true},
	"a PUT with the older such header": {"PUT", "/invoices/B", token(42, "X-Idempotency-Key", "k"), true},
	"a GET with side effects":          {"GET", "/invoices/B/send", token(42), true},
	"an exempt POST":                   {"POST", "/search", headers("Idempotency-Key", "k"), false},
}

func TestOnlyAReadIsSentAgain(t *testing.T) {
	for _, protocol := range []string{"HTTP/1.1", "HTTP/2"} {
		// failOnce returns a proxy with an idle connection, whose service runs the next request and then fails.
		failOnce := func(t *testing.T) (*proxy, *atomic.Int32) {
			s, runs := newService(t), new(atomic.Int32)
			s.handler = func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path != "/warm" && runs.Add(1) == 1 {
					h2test.ResetWithProtocolError(r)
				}
			}
			p := start(t, s, startSecure(t, s), brief, func(c *fencehttp.Config) { c.HTTP1 = protocol != "HTTP/2" })
			p.want("200", "GET", "/warm", "", nil)
			return p, runs
		}
		for name, c := range resendable {
			t.Run(protocol+", "+name, func(t *testing.T) {
				p, runs := failOnce(t)
				got := p.want("502 backend-failed", c.method, c.path, "", c.header)
				p.want("200", "GET", "/warm", "", nil)
				if runs.Load() != 1 || !strings.Contains(got.body, `"unknown"`) {
					t.Errorf("the request ran %d times and got %v, want once and an unknown outcome", runs.Load(), got)
				}
				if c.guarded {
					p.put("503 draining", "next", 43)
				}
			})
		}
		t.Run(protocol+", a read", func(t *testing.T) {
			p, _ := failOnce(t)
			p.want("200", "GET", "/invoices/B", "", nil)
		})
	}
}
