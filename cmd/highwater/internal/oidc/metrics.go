package oidc

import "github.com/prometheus/client_golang/prometheus"

var (
	keysDesc = prometheus.NewDesc("highwater_issuer_keys",
		"Signing keys of an issuer that this node knows.", []string{"issuer"}, nil)
	failuresDesc = prometheus.NewDesc("highwater_issuer_fetch_failures_total",
		"Failed attempts to fetch an issuer's signing keys.", []string{"issuer"}, nil)
	successDesc = prometheus.NewDesc("highwater_issuer_last_success_timestamp_seconds",
		"When this process last fetched an issuer's signing keys, in Unix time; 0 if never.", []string{"issuer"}, nil)
)

// Describe implements prometheus.Collector.
func (v *Verifier) Describe(descs chan<- *prometheus.Desc) {
	descs <- keysDesc
	descs <- failuresDesc
	descs <- successDesc
}

// Collect implements prometheus.Collector.
func (v *Verifier) Collect(out chan<- prometheus.Metric) {
	for url, i := range *v.issuers.Load() {
		i.mu.Lock()
		failures, success := i.failures, max(i.lastSuccess.Unix(), 0)
		i.mu.Unlock()
		out <- prometheus.MustNewConstMetric(keysDesc, prometheus.GaugeValue, float64(len(i.keys.Load().keys)), url)
		out <- prometheus.MustNewConstMetric(failuresDesc, prometheus.CounterValue, float64(failures), url)
		out <- prometheus.MustNewConstMetric(successDesc, prometheus.GaugeValue, float64(success), url)
	}
}
