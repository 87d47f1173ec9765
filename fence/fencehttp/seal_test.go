package fencehttp_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencehttp"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

func TestSealOfANameThatNoRuleProducesOnlyWarns(t *testing.T) {
	simulate(t, func(t *testing.T, p *simulated) {
		p.config.Rules = append([]string{"* /files/{path...} => f.{path}"}, invoices...)
		p.restart()
		p.wantLogged("the state directory is new", 1)
		for name, warnings := range map[string]int{"invoices/B": 0, "f.a/b": 0, "invoices": 1, "invoices/B/1": 1, "fxa": 1} {
			p.seal("204", name, 42)
			p.wantLogged("resource="+name+"\n", warnings)
		}
	})
}

func TestSealUsesALongDrainTimeoutOnlyIfThatCanHelp(t *testing.T) {
	simulate(t, func(t *testing.T, p *simulated) {
		p.config.DrainTimeout = 35 * time.Second
		p.restart()
		p.quarantine("/invoices/B", 42)
		sealTakes := func(want time.Duration, response string, more ...string) {
			t.Helper()
			began := time.Now()
			p.seal(response, "invoices/B", 43, more...)
			if took := time.Since(began); took != want {
				t.Errorf("a seal with %q took %v, want %v", more, took, want)
			}
		}
		sealTakes(10*time.Second, "503 draining")
		time.Sleep(17 * time.Second)
		sealTakes(10*time.Second, "503 draining", "Prefer", "wait=10")
		sealTakes(23*time.Second, "204")
	})
}

func TestSealOfAnUnreadableLeaseSaysIfNoRuleProducesIt(t *testing.T) {
	simulate(t, func(t *testing.T, p *simulated) {
		p.outage = &lease.Error{Code: lease.CodeForbidden, Detail: "the cluster's reason"}
		p.useAuthority()
		for name, want := range map[string]string{"invoices": "no rule", "invoices/B": "the cluster's reason"} {
			if got := p.seal("403 forbidden", name, 42); !strings.Contains(got.problem.Detail, want) {
				t.Errorf("sealing %s: %v, want %q", name, got, want)
			}
		}
	})
}

func TestSealOfASoleLeaseThatNoRuleProducesFails(t *testing.T) {
	simulate(t, func(t *testing.T, p *simulated) {
		p.seal("403 no-rule", "invoice/B", 42, "Fencing-Sole-Resource", "true")
		if marks := p.status().Marks; marks != 0 {
			t.Errorf("the refused seal left %d marks, want none", marks)
		}
		p.seal("204", "invoices/B", 42, "Fencing-Sole-Resource", "true")
	})
}

func TestSealFailsOnlyIfItsOneTokenProtectsNothing(t *testing.T) {
	p := start(t, newService(t))
	other := fence.WithToken(t.Context(), fence.Token{Resource: "accounts", Number: 41})
	if err := fencehttp.Seal(other, nil, p.url); !errors.Is(err, &lease.Error{Code: lease.CodeNoRule}) {
		t.Errorf("Seal returned %v, want no-rule", err)
	}
	testkit.Must(t, fencehttp.Seal(fence.WithToken(other, fence.Token{Resource: "invoices/B", Number: 42}), nil, p.url))
	p.wantMark("invoices/B", 42)
}
