package fencehttp_test

import (
	"context"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/fence/fencehttp"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

func TestOnlyTheLeasesOwnTokenWritesOrSeals(t *testing.T) {
	simulate(t, func(t *testing.T, p *simulated) {
		p.useAuthority()
		p.leases["invoices/B"], p.leases["invoices/C"] = 42, 43
		p.put("200", 42)
		for _, other := range []int{41, 43, int(lease.MaxToken)} {
			for _, got := range []response{p.put("412 stale-token", other), p.seal("412 stale-token", "invoices/B", other)} {
				if !strings.Contains(got.problem.Detail, "invoices/B") {
					t.Errorf("token %d: %v, want the name of the lease", other, got)
				}
			}
		}
		p.want("412 stale-token", "PUT", "/invoices/free", "x", token(43))
		p.put("200", 42)
		if got := p.status(); got.Marks != 1 || got.Highest != 42 {
			t.Errorf("the status after refusals is %+v, want only the mark 42", got.Counts)
		}
		p.wantMetrics("confirmations_total 9") // three rules, the holder, and five tokens above a mark
	})
}

func TestTokenThatEqualsTheMarkNeedsAConfirmation(t *testing.T) {
	simulate(t, func(t *testing.T, p *simulated) {
		p.put("200", 42)
		p.leases["invoices/B"] = 43
		p.useAuthority()
		p.put("412 stale-token", 42)
	})
}

func TestOutageSparesReadsAndConfirmedTokens(t *testing.T) {
	simulate(t, func(t *testing.T, p *simulated) {
		p.useAuthority()
		p.leases["invoices/B"] = 42
		p.put("200", 42)
		p.outage = lease.ErrNoLeader
		p.put("503 no-leader", 43)
		p.put("200", 42)
		p.want("200", "GET", "/invoices/B", "", nil)
		p.want("200", "GET", "/.highwater/fence/ready", "", nil)
		time.Sleep(lease.DefaultTTL)
		p.put("503 no-leader", 42)
		p.wantMetrics("confirmation_failures_total 2", `requests_total{result="unconfirmed"} 2`)
		if got := p.status().AuthorityError; got != "no-leader" {
			t.Errorf("AuthorityError = %q, want no-leader", got)
		}
		p.outage = nil
		p.put("200", 42)
	})
}

func TestStartReportsWhyTokensCannotBeConfirmed(t *testing.T) {
	for code, want := range map[lease.Code][2]string{
		lease.CodeUnauthenticated: {"[ERROR] the credentials", "503 no-leader"},
		lease.CodeForbidden:       {"[ERROR] the proxy's API key needs", "403 forbidden"},
		lease.CodeNoLeader:        {"[WARN]  cannot reach the cluster", "503 no-leader"},
	} {
		simulate(t, func(t *testing.T, p *simulated) {
			p.outage = &lease.Error{Code: code}
			p.useAuthority()
			p.wantLogged(want[0], 1)
			p.put(want[1], 42)
		})
	}
}

func TestCheckAtTheStartIsRepeatedUntilItPasses(t *testing.T) {
	simulate(t, func(t *testing.T, p *simulated) {
		p.outage = lease.ErrNoLeader
		p.useAuthority()
		time.Sleep(35 * time.Second)
		p.mu.Lock()
		p.outage = nil
		p.mu.Unlock()
		time.Sleep(time.Minute)
		p.wantLogged("cannot reach the cluster", 1)
		p.wantLogged("the cluster confirms tokens", 1)
	})
}

func TestNewTokensWaitUnlessTheLastStopWasOrderly(t *testing.T) {
	changeRules := func(p *simulated) { p.config.Rules = invoices[:1] }
	for name, c := range map[string]struct {
		before func(*simulated)
		reason string
	}{
		"restart":         {func(*simulated) {}, ""},
		"new rules":       {changeRules, ""},
		"unfinished":      {func(p *simulated) { p.quarantine("/invoices/C", 7) }, ""},
		"both":            {func(p *simulated) { p.quarantine("/invoices/C", 7); changeRules(p) }, "the rules changed"},
		"new directory":   {func(p *simulated) { p.config.StateDir = p.t.TempDir() }, "the state directory is new"},
		"long stop":       {func(p *simulated) { p.Close(); time.Sleep(61 * time.Second) }, "the state directory shows no"},
		"crash or backup": {(*simulated).crash, "the state directory shows no"},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, p *simulated) {
				p.useAuthority()
				p.leases["invoices/B"], p.leases["invoices/C"] = 42, 7
				c.before(p)
				p.restart()
				began, want := time.Now(), time.Duration(0)
				if c.reason != "" {
					want = fencehttp.DefaultQuarantine
					p.wantLogged(`reason="`+c.reason, 1)
					p.seal("503 draining", "invoices/B", 42)
					p.put("503 draining", 42)
					time.Sleep(35 * time.Second)
				}
				p.put("200", 42)
				if waited := time.Since(began); waited != want {
					t.Errorf("the first write passed after %v, want %v", waited, want)
				}
			})
		})
	}
}

func TestWaitAfterAStartSparesTheHolderAndSurvivesARestart(t *testing.T) {
	simulate(t, func(t *testing.T, p *simulated) {
		p.put("200", 42)
		p.leases["invoices/B"], p.config.Authority = 42, p
		p.restart()
		p.put("200", 42)
		p.leases["invoices/B"] = 43
		p.put("503 draining", 43)
		p.restart()
		p.put("503 draining", 43)
		if got := p.status().StartWaitMS; got != 50_000 {
			t.Errorf("StartWaitMS = %d, want 50000", got)
		}
		key, err := os.ReadFile(p.config.StateDir + "/admin.key")
		testkit.Must(t, err)
		admin := headers("Authorization", "Bearer "+strings.TrimSpace(string(key)))
		if got := p.want("200", "POST", "/.highwater/fence/raise", `{"to": 43}`, admin); !strings.Contains(got.body, `"busy":true`) {
			t.Errorf("raise returned %v, want busy", got)
		}
		p.put("503 draining", 43)
	})
}

func TestStopInTheFutureIsNotRecent(t *testing.T) {
	dir := t.TempDir()
	simulate(t, func(t *testing.T, p *simulated) {
		p.config.StateDir = dir
		p.restart()
		time.Sleep(time.Hour)
	})
	simulate(t, func(t *testing.T, p *simulated) { // its clock starts again
		p.config.StateDir, p.config.Authority = dir, p
		p.restart()
		p.wantLogged("no recent orderly stop", 1)
	})
}

func TestClientThatStopsSendingIsServedUnlessItMayHaveGivenUp(t *testing.T) {
	for _, c := range []struct {
		delay, patience time.Duration
		want            int
	}{{100 * time.Millisecond, 0, 200}, {2 * time.Second, time.Second, 503}, {2 * time.Second, time.Hour, 200}} {
		simulate(t, func(t *testing.T, p *simulated) {
			p.useAuthority()
			p.config.Authority = authorityFunc(func() error { time.Sleep(c.delay); return nil })
			p.restart()
			ctx, cancel := context.WithTimeout(t.Context(), c.patience) // a closed sending side looks like a disconnect
			defer cancel()
			r, w := httptest.NewRequestWithContext(ctx, "PUT", "/invoices/B", nil), httptest.NewRecorder()
			r.Header = token(42)
			p.ServeHTTP(w, r)
			if w.Code != c.want || (p.status().Marks == 0) != (c.want == 503) {
				t.Errorf("%+v: the write got %d %s, and left %d marks", c, w.Code, w.Body, p.status().Marks)
			}
			time.Sleep(time.Minute) // for the check at the start
		})
	}
}

func TestStatusSaysWhatTheClusterHasConfirmed(t *testing.T) {
	for code, refused := range map[lease.Code]bool{
		lease.CodeUnauthenticated: true, lease.CodeNoLeader: false, lease.CodeForbidden: false,
	} {
		simulate(t, func(t *testing.T, p *simulated) {
			respond := make(chan struct{})
			p.config.Authority = authorityFunc(func() error { <-respond; return &lease.Error{Code: code} })
			p.restart()
			if got := p.status(); !got.AuthorityUnchecked || got.AuthorityRefused {
				t.Errorf("before the first response, the status is %+v, want only AuthorityUnchecked", got)
			}
			close(respond)
			time.Sleep(time.Second)
			if got := p.status(); got.AuthorityUnchecked || got.AuthorityRefused != refused {
				t.Errorf("after %s, the status is %+v, want it checked and AuthorityRefused %v", code, got, refused)
			}
		})
	}
}

// authorityFunc gives every lease to token 42, unless it fails.
type authorityFunc func() error

func (f authorityFunc) Get(context.Context, string) (lease.Lease, error) {
	return lease.Lease{Token: 42}, f()
}

func TestUnreadableLeaseIsNoFailureOfTheCluster(t *testing.T) {
	simulate(t, func(t *testing.T, p *simulated) {
		p.useAuthority()
		p.outage = &lease.Error{Code: lease.CodeForbidden}
		p.put("403 forbidden", 42)
		p.wantMetrics("confirmation_failures_total 0", `requests_total{result="rejected"} 1`)
	})
}

func TestTitleSaysWhoRefusedTheToken(t *testing.T) {
	simulate(t, func(t *testing.T, p *simulated) {
		p.useAuthority()
		p.leases["invoices/B"] = 42
		p.put("200", 42)
		for number, want := range map[int]string{41: "accepted a larger token", 43: "does not hold the lease"} {
			if got := p.put("412 stale-token", number).problem.Title; !strings.HasSuffix(got, want) {
				t.Errorf("token %d got the title %q, want %q", number, got, want)
			}
		}
	})
}
