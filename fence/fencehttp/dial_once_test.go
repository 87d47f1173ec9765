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

func TestWriteThatMayHaveRunIsNotSentAgain(t *testing.T) {
	for _, protocol := range []string{"HTTP/1.1", "HTTP/2", "HTTP/2 of Config.Transport"} {
		// failOnce returns a proxy with an idle connection, whose service fails the next request.
		failOnce := func(t *testing.T, fail func(*http.Request)) (*proxy, *atomic.Int32) {
			s, runs := newService(t), new(atomic.Int32)
			s.handler = func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path != "/warm" && runs.Add(1) == 1 {
					fail(r)
				}
			}
			p := start(t, s, startSecure(t, s), brief, func(c *fencehttp.Config) {
				c.HTTP1 = protocol == "HTTP/1.1"
				if protocol == "HTTP/2 of Config.Transport" {
					c.Transport = http.DefaultTransport
				}
			})
			p.want("200", "GET", "/warm", "", nil)
			return p, runs
		}
		for name, c := range resendable {
			t.Run(protocol+", "+name, func(t *testing.T) {
				p, runs := failOnce(t, h2test.ResetWithProtocolError)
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
			fail := h2test.Refuse
			if protocol == "HTTP/1.1" {
				fail = h2test.ResetWithProtocolError // which closes the connection
			}
			p, _ := failOnce(t, fail)
			p.want("200", "GET", "/invoices/B", "", nil)
		})
	}
}

func TestRefusedWriteIsSentAgainUntilItMayHaveRun(t *testing.T) {
	type steps = []func(*http.Request)
	for name, c := range map[string]struct {
		steps           steps // how the service ends the first attempts
		want, successor string
		attempts        int32
	}{
		"GOAWAY":                {steps{h2test.GoAway}, "200", "200", 2},
		"REFUSED_STREAM":        {steps{h2test.Refuse}, "200", "200", 2},
		"a refusal, then a run": {steps{h2test.GoAway, h2test.ResetWithProtocolError}, "502 backend-failed", "503 draining", 2},
	} {
		t.Run(name, func(t *testing.T) {
			s, attempts := newService(t), new(atomic.Int32)
			s.handler = func(_ http.ResponseWriter, r *http.Request) {
				if r.Method != "DELETE" {
					return
				}
				if n := int(attempts.Add(1)); n <= len(c.steps) {
					c.steps[n-1](r)
				}
			}
			p := start(t, s, startSecure(t, s), brief)
			p.want("200", "GET", "/warm", "", nil)
			p.want(c.want, "DELETE", "/invoices/B", "", token(42))
			p.put(c.successor, "next", 43)
			if got := attempts.Load(); got != c.attempts {
				t.Errorf("the service saw %d attempts, want %d", got, c.attempts)
			}
		})
	}
}
