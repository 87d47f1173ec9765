package httpapi

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/highwater/highwater/lease"
)

// scrape returns the body of GET /metrics.
func scrape(t testing.TB, addr string) string {
	t.Helper()
	resp, err := http.Get("http://" + addr + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != 200 || !strings.HasPrefix(resp.Header.Get("Content-Type"), "text/plain") || resp.Header.Get("Highwater-Node") != "n1" {
		t.Fatalf("GET /metrics: %d %v, %v", resp.StatusCode, resp.Header, err)
	}
	return string(text)
}

func TestMetricsHaveBoundedLabels(t *testing.T) {
	registry := prometheus.NewRegistry()
	registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "highwater_leases", Help: "h"}, func() float64 { return 7 }))
	f, addr := serve(t, func(c *Config) { c.Metrics = registry })
	send(t, addr, "POST", "/v1/leases/a/b", `{"holder":"h"}`)
	send(t, addr, "POST", "/v1/leases/c", `{"holder":"h"}`)
	send(t, addr, "POST", "/v1/leases/c", `{}`)
	f.set(func(f *fake) { f.err = &lease.Error{Code: lease.CodeLeaseHeld} })
	send(t, addr, "POST", "/v1/leases/c", `{"holder":"h"}`)
	f.set(func(f *fake) { f.err, f.panics = nil, "a fault" })
	send(t, addr, "GET", "/v1/tokens/7", "")
	// Clients cannot create series by inventing paths or methods.
	send(t, addr, "GET", "/v1/nothing/1", "")
	send(t, addr, "BREW", "/v1/leases/c", "")
	send(t, addr, "POST", "/v1/leases/c", `{"holder":"h"}`, "Origin: https://evil.example")
	got := scrape(t, addr)
	for _, want := range []string{
		`highwater_leases 7`,
		`highwater_event_streams 0`,
		`highwater_api_keys_info{digest="none"} 1`,
		`highwater_http_requests_total{method="POST",result="ok",route="/v1/leases/{name}"} 2`,
		`highwater_http_requests_total{method="POST",result="bad-request",route="/v1/leases/{name}"} 1`,
		`highwater_http_requests_total{method="POST",result="lease-held",route="/v1/leases/{name}"} 1`,
		`highwater_http_requests_total{method="GET",result="internal",route="/v1/tokens/{token}"} 1`,
		`highwater_http_requests_total{method="GET",result="not-found",route="other"} 1`,
		`highwater_http_requests_total{method="other",result="method-not-allowed",route="/v1/leases/{name}"} 1`,
		`highwater_http_requests_total{method="POST",result="forbidden",route="other"} 1`,
		`highwater_http_request_duration_seconds_count{method="POST",route="/v1/leases/{name}"} 4`,
	} {
		if !strings.Contains(got, want+"\n") {
			t.Errorf("the metrics lack %s", want)
		}
	}
	if t.Failed() {
		t.Log(got)
	}
}
