package server

import (
	"io"
	"runtime"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/highwater/highwater/cluster"
	"github.com/highwater/highwater/httpapi/auth"
	"github.com/highwater/highwater/internal/logbuf"
	"github.com/highwater/highwater/internal/version"
)

// newRegistry returns a registry with the process's metrics. Each node has its own registry.
func newRegistry(logs io.Writer) *prometheus.Registry {
	registry := prometheus.NewRegistry()
	build := prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "highwater_build_info", Help: "Always 1; the labels give the version.",
		ConstLabels: prometheus.Labels{"version": version.Number, "go": runtime.Version()},
	})
	build.Set(1)
	registry.MustRegister(build, collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	addDroppedLines(registry, logs)
	return registry
}

// addDroppedLines exports the number of lines that did not reach logs, if logs is a buffered writer.
func addDroppedLines(registry *prometheus.Registry, logs io.Writer) {
	if buffer, ok := logs.(*logbuf.Writer); ok {
		registry.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: "highwater_log_lost_lines_total", Help: "Log lines that could not be written to stderr.",
		}, func() float64 { return float64(buffer.Dropped()) }))
	}
}

// addTolerance exports the failure tolerance that the API reports.
func addTolerance(registry *prometheus.Registry, status func() cluster.Status) {
	registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "highwater_failure_tolerance", Help: "How many more voters can fail before grants stop, as this node sees it.",
	}, func() float64 { return float64(*wireCluster(status()).FailureTolerance) }))
}

// addKeys exports a metric that says whether the node still uses its previous API keys, because reloading the auth file
// has failed.
func addKeys(registry *prometheus.Registry, keys *auth.Keys) {
	registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "highwater_old_api_keys", Help: "1 if the last auth file reload failed and the previous keys are in use.",
	}, func() float64 {
		if keys.Old() {
			return 1
		}
		return 0
	}))
}

// addExpiry exports when a port's certificate expires.
func (s *tlsSource) addExpiry(registry *prometheus.Registry) {
	registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name:        "highwater_certificate_expiry_timestamp_seconds",
		Help:        "Expiry of a port's certificate, or of its CA if that is earlier, in Unix time.",
		ConstLabels: prometheus.Labels{"port": s.port},
	}, func() float64 { return float64(s.loaded.Load().expiring.NotAfter.Unix()) }))
}
