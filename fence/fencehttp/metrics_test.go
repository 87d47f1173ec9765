package fencehttp_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

func TestMetricsAndStatusShowFailures(t *testing.T) {
	simulate(t, func(t *testing.T, p *simulated) {
		p.config.CertificateExpiry = func() time.Time { return time.Unix(2e9, 0) }
		p.restart()
		p.wantMetrics("ready 1", `requests_total{result="rejected"} 0`, `limit_reached_total{limit="quarantine"} 0`,
			"certificate_expiry_timestamp_seconds 2000000000")
		p.seal("204", "invoices/B", 42)
		p.put("200", 42)
		p.put("412 stale-token", 41)
		p.want("404 not-found", "GET", "/.highwater/fence/other", "", nil)
		for i := range 30 {
			p.quarantine(fmt.Sprint("/invoices/", i), 42)
		}
		p.seal("503 draining", "invoices/0", 43)
		p.wantMetrics(`requests_total{result="sealed"} 1`, `requests_total{result="forwarded"} 1`,
			`requests_total{result="rejected"} 1`, `requests_total{result="backend_failed"} 30`,
			`requests_total{result="draining"} 1`, "quarantined_resources 30", `limit_reached_total{limit="quarantine"} 30`)
		p.wantLogged("backend request failed", 5)
		if got := p.status().QuarantinedResources; len(got) != 20 || got[0] != "invoices/0" {
			t.Errorf("QuarantinedResources = %q, want the first 20", got)
		}
	})
}

func TestClientThatLeavesIsNoFailureOfTheService(t *testing.T) {
	simulate(t, func(t *testing.T, p *simulated) {
		p.service = func(*http.Request) (*http.Response, error) { return nil, io.ErrUnexpectedEOF }
		ctx, leave := context.WithCancel(t.Context())
		leave()
		p.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, "GET", "/invoices/B", nil))
		p.wantMetrics(`requests_total{result="abandoned"} 1`, `requests_total{result="backend_failed"} 0`)
	})
}
