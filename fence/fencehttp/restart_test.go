package fencehttp_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/fence/fencehttp"
	"github.com/highwater/highwater/internal/testkit"
)

// crash makes the next start find the state as it is now.
func (p *simulated) crash() {
	dir := p.t.TempDir()
	testkit.Must(p.t, os.CopyFS(dir, os.DirFS(p.config.StateDir)))
	p.config.StateDir = dir
}

// hang sends a request to which the service never responds. The client stays until the test ends.
func (p *simulated) hang(method, path string, h http.Header) {
	working := p.service
	p.service = func(r *http.Request) (*http.Response, error) {
		select {
		case <-r.Context().Done():
		case <-p.t.Context().Done():
		}
		return nil, context.Canceled
	}
	r := httptest.NewRequest(method, path, nil)
	r.Header = h
	go p.ServeHTTP(httptest.NewRecorder(), r)
	synctest.Wait()
	p.service = working
}

// admin sends a request with the admin key.
func (p *simulated) admin(route, body string) {
	p.t.Helper()
	key, err := os.ReadFile(p.config.StateDir + "/admin.key")
	testkit.Must(p.t, err)
	p.want("200", "POST", "/.highwater/fence/"+route, body, headers("Authorization", "Bearer "+strings.TrimSpace(string(key))))
}

// sealTime repeats a seal until it succeeds, and returns how long that took.
func (p *simulated) sealTime(number int) time.Duration {
	p.t.Helper()
	for began := time.Now(); time.Since(began) < time.Hour; {
		r, w := httptest.NewRequest("POST", "/.highwater/fence/seal", nil), httptest.NewRecorder()
		r.Header = token(number, "Fencing-Resource", "invoices/B")
		p.ServeHTTP(w, r)
		if w.Code == http.StatusNoContent {
			return time.Since(began)
		} else if w.Code != http.StatusServiceUnavailable {
			p.t.Fatalf("the seal of %d got %s, want 204 or 503", number, w.Body)
		}
	}
	p.t.Fatalf("the seal of %d was busy for an hour, want 204", number)
	return 0
}

func TestAllTokensWaitIfTheRulesChangedWhileARequestMayRun(t *testing.T) {
	running := func(p *simulated) { p.hang("POST", "/search", nil) }
	failed := func(p *simulated) {
		p.service = func(*http.Request) (*http.Response, error) { return nil, context.Canceled }
		p.want("502 backend-failed", "POST", "/search", "x", nil)
	}
	change := func(p *simulated) { p.config.Rules = []string{invoices[0], "POST /search => invoices/B"} }
	restart, crash := (*simulated).restart, (*simulated).crash
	later := func(*simulated) { time.Sleep(fencehttp.DefaultQuarantine) }
	type steps []func(*simulated)
	for name, c := range map[string]struct {
		steps
		waits bool
	}{
		"nothing runs":                  {steps{change}, false},
		"a finished write":              {steps{func(p *simulated) { p.want("200", "POST", "/search", "x", nil) }, change}, false},
		"a write runs":                  {steps{running, change}, true},
		"a write runs, same rules":      {steps{running}, false},
		"a guarded write runs":          {steps{func(p *simulated) { p.hang("PUT", "/invoices/C", token(7)) }, change}, true},
		"an open stream":                {steps{func(p *simulated) { p.hang("GET", "/feed", headers("Upgrade", "websocket")) }, change}, false},
		"an unknown outcome":            {steps{failed, change}, true},
		"an old unknown outcome":        {steps{failed, later, change}, false},
		"a crash":                       {steps{crash, change}, true},
		"a crash, same rules":           {steps{crash}, false},
		"a crash and a restart":         {steps{crash, restart, change}, true},
		"an old crash":                  {steps{crash, restart, later, change}, false},
		"a restart during the wait":     {steps{crash, change, restart}, true},
		"a crash during the wait":       {steps{crash, change, restart, crash}, true},
		"a crash after the wait's end":  {steps{crash, change, restart, later, crash}, false},
		"a restart after the wait ends": {steps{crash, change, restart, later}, false},
	} {
		for _, authority := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				simulate(t, func(t *testing.T, p *simulated) {
					if authority {
						p.useAuthority()
					}
					p.leases["invoices/B"], p.leases["invoices/C"] = 42, 7
					p.put("200", 42)
					time.Sleep(2 * time.Second) // until its record is cleared
					for _, step := range c.steps {
						step(p)
					}
					p.restart()
					want := time.Duration(0)
					if c.waits {
						want = fencehttp.DefaultQuarantine
					}
					if got := p.sealTime(42); got != want {
						t.Errorf("with authority %v, the holder's seal took %v, want %v", authority, got, want)
					}
				})
			})
		}
	}
}

func TestOperatorsMarkDoesNotSkipTheWaitAfterAStart(t *testing.T) {
	for route, body := range map[string]string{
		"raise": `{"resource": "invoices/B", "to": 43}`,
		"reset": `{"marks": [{"resource": "invoices/B", "token": 99}], "to": 43, "authority": "a"}`,
	} {
		for _, restart := range []bool{false, true} {
			simulate(t, func(t *testing.T, p *simulated) {
				if route == "reset" {
					p.seal("204", "invoices/B", 99)
				}
				p.leases["invoices/B"], p.config.Authority = 43, p
				p.restart()
				p.admin(route, body)
				if restart {
					p.restart()
				}
				if got := p.sealTime(43); got != fencehttp.DefaultQuarantine {
					t.Errorf("after %s and restart %v, the seal took %v, want one quarantine", route, restart, got)
				}
			})
		}
	}
}

func TestHungWriteAfterACrashDelaysASealByTwoQuarantines(t *testing.T) {
	simulate(t, func(t *testing.T, p *simulated) {
		p.useAuthority()
		p.leases["invoices/B"] = 42
		p.put("200", 42)
		p.crash()
		p.restart()
		p.hang("PUT", "/invoices/B", token(42))
		p.leases["invoices/B"] = 43
		if got, want := p.sealTime(43), 2*fencehttp.DefaultQuarantine; got != want {
			t.Errorf("the seal took %v, want %v", got, want)
		}
	})
}
