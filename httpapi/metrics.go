package httpapi

import (
	"cmp"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/highwater/highwater/httpapi/auth"
	"github.com/highwater/highwater/lease"
)

// metrics describes one node's requests.
type metrics struct {
	requests   *prometheus.CounterVec
	operations *prometheus.CounterVec
	durations  *prometheus.HistogramVec
	handler    http.Handler // serves the whole registry
}

func newMetrics(a *api, r *prometheus.Registry) metrics {
	if r == nil {
		r = prometheus.NewRegistry()
	}
	m := metrics{
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "highwater_http_requests_total",
			Help: "HTTP requests by route, method and result (ok or a problem code).",
		}, []string{"route", "method", "result"}),
		operations: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "highwater_batch_operations_total",
			Help: "Operations in batches by kind and result (ok or a problem code).",
		}, []string{"op", "result"}),
		durations: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "highwater_http_request_duration_seconds",
			Help:    "HTTP request latency, including time spent in a lease queue.",
			Buckets: prometheus.ExponentialBuckets(0.0005, 2.5, 14),
		}, []string{"route", "method"}),
		handler: promhttp.HandlerFor(r, promhttp.HandlerOpts{}),
	}
	streams := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "highwater_event_streams",
		Help: "Open event streams.",
	}, func() float64 { return float64(a.subscribers.Load()) })
	sockets := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "highwater_http_sockets",
		Help: "Open client connections that are sockets.",
	}, func() float64 { return float64(a.sockets.count.Load()) })
	lost := prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "highwater_audit_lost_lines_total",
		Help: "Audit log lines that could not be written.",
	}, func() float64 {
		if a.audit == nil {
			return 0
		}
		return float64(a.audit.out.Dropped())
	})
	r.MustRegister(m.requests, m.operations, m.durations, streams, sockets, lost, limitCollector{a.limits}, digestCollector{a})
	if keys := a.keys; keys != nil {
		r.MustRegister(quotaCollector{keys})
	}
	return m
}

var digestDesc = prometheus.NewDesc("highwater_api_keys_info",
	"Always 1; the label is equal on nodes that have the same API keys, permissions and quotas.", []string{"digest"}, nil)

type digestCollector struct{ api *api }

func (digestCollector) Describe(descs chan<- *prometheus.Desc) { descs <- digestDesc }

func (c digestCollector) Collect(out chan<- prometheus.Metric) {
	out <- prometheus.MustNewConstMetric(digestDesc, prometheus.GaugeValue, 1, c.api.keysDigest())
}

var quotaDesc = prometheus.NewDesc("highwater_api_key_quota", "Quotas in this node's auth file.",
	[]string{"api_key", "kind"}, nil)

type quotaCollector struct{ keys *auth.Keys }

func (quotaCollector) Describe(descs chan<- *prometheus.Desc) { descs <- quotaDesc }

func (c quotaCollector) Collect(out chan<- prometheus.Metric) {
	for name, limits := range c.keys.Quotas() {
		for kind, n := range limits {
			out <- prometheus.MustNewConstMetric(quotaDesc, prometheus.GaugeValue, float64(n), name, kind)
		}
	}
}

// routeLabels returns label values from a small set, whatever clients send.
func routeLabels(r *http.Request) (path, method string) {
	path, method = cmp.Or(r.Pattern, "other"), "other"
	switch r.Method {
	case http.MethodGet, http.MethodHead, http.MethodPost, http.MethodPut, http.MethodDelete:
		method = r.Method
	}
	return path, method
}

// countResponse counts a response. The code of a success is empty.
func (m metrics) countResponse(r *http.Request, code lease.Code) {
	path, method := routeLabels(r)
	if path == "/readyz" && code == lease.CodeNoLeader {
		return // a failed readiness probe is not a failed request; highwater_ready reports it
	}
	m.requests.WithLabelValues(path, method, cmp.Or(string(code), "ok")).Inc()
}
