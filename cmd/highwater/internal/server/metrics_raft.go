package server

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	metrics "github.com/hashicorp/go-metrics/compat"
	"github.com/prometheus/client_golang/prometheus"
)

// addRaft exports the metrics of Raft and its stores. They report to a global sink, so this works only in a process
// with one node. A build tag decides whether Raft uses armon/go-metrics or hashicorp/go-metrics, and the imported
// package compat makes the same choice.
func addRaft(registry *prometheus.Registry) error {
	sink := &raftSink{series: map[string]raftSeries{}}
	if err := registry.Register(sink); err != nil {
		return err
	}
	config := metrics.DefaultConfig("")
	config.EnableHostname, config.EnableRuntimeMetrics = false, false
	_, err := metrics.NewGlobal(config, sink)
	return err
}

// raftSink gives Raft's metrics the names and units of Prometheus: raft.leader.dispatchLog, in milliseconds,
// becomes highwater_raft_leader_dispatch_log_seconds. Raft reports a dozen values for each entry on each node,
// so unlike the library's own sink, this one does not allocate for a known series.
type raftSink struct {
	// BlackholeSink supplies the rest of the interface. go-metrics calls only the methods that take labels.
	metrics.BlackholeSink

	mu     sync.Mutex
	series map[string]raftSeries // by metric name and label values
}

type raftSeries struct {
	prometheus.Collector
	record  func(float64)
	divisor float64
}

var (
	// These patterns say which of Raft's metrics are durations. A sample is a duration unless its name matches
	// countedSample. A gauge is a duration only if its name matches timeGauge (raft 1.7.3, raft-boltdb 2.3.1).
	countedSample = regexp.MustCompile(
		`_(saturation|apply_batch_num|log_size|log_batch_size|logs_per_batch|write_capacity)$`)
	timeGauge = regexp.MustCompile(`_(last_restore_duration|oldest_log_age)$`)
	newWord   = regexp.MustCompile(`([a-z0-9])([A-Z])`)
	separator = regexp.MustCompile(`\W`)
)

func (s *raftSink) SetGaugeWithLabels(key []string, value float32, labels []metrics.Label) {
	s.record(key, value, labels, func(name string, labels prometheus.Labels) raftSeries {
		name, divisor := inSeconds(name, timeGauge.MatchString(name))
		gauge := prometheus.NewGauge(prometheus.GaugeOpts{Name: name, Help: name, ConstLabels: labels})
		return raftSeries{gauge, gauge.Set, divisor}
	})
}

func (s *raftSink) IncrCounterWithLabels(key []string, value float32, labels []metrics.Label) {
	s.record(key, value, labels, func(name string, labels prometheus.Labels) raftSeries {
		name += "_total"
		counter := prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: name, ConstLabels: labels})
		return raftSeries{counter, counter.Add, 1}
	})
}

func (s *raftSink) AddSampleWithLabels(key []string, value float32, labels []metrics.Label) {
	s.record(key, value, labels, func(name string, labels prometheus.Labels) raftSeries {
		name, divisor := inSeconds(name, !countedSample.MatchString(name))
		summary := prometheus.NewSummary(prometheus.SummaryOpts{
			Name: name, Help: name, ConstLabels: labels,
			Objectives: map[float64]float64{0.5: 0.05, 0.9: 0.01, 0.99: 0.001},
			MaxAge:     10 * time.Second,
			AgeBuckets: 2, // few buckets, because each bucket sorts every sample
		})
		return raftSeries{summary, summary.Observe, divisor}
	})
}

func (s *raftSink) record(
	key []string, value float32, labels []metrics.Label, create func(string, prometheus.Labels) raftSeries,
) {
	id := make([]byte, 0, 256)
	for _, part := range key {
		id = append(append(id, part...), '.')
	}
	for _, label := range labels {
		id = append(append(id, ';'), label.Value...)
	}
	s.mu.Lock()
	series, ok := s.series[string(id)]
	if !ok {
		named := prometheus.Labels{}
		for _, label := range labels {
			named[snakeCase(label.Name)] = label.Value
		}
		series = create("highwater_"+snakeCase(strings.Join(key, "_")), named)
		s.series[string(id)] = series
	}
	s.mu.Unlock()
	series.record(float64(value) / series.divisor)
}

// Describe sends nothing, because the series are not known in advance.
func (s *raftSink) Describe(chan<- *prometheus.Desc) {}

func (s *raftSink) Collect(out chan<- prometheus.Metric) {
	s.mu.Lock()
	all := slices.Collect(maps.Values(s.series))
	s.mu.Unlock()
	for _, series := range all {
		series.Collect(out)
	}
}

// inSeconds returns the exported name and the divisor of a metric that may be in milliseconds.
func inSeconds(name string, isTime bool) (string, float64) {
	if isTime {
		return name + "_seconds", 1000
	}
	return name, 1
}

func snakeCase(name string) string {
	return strings.ToLower(newWord.ReplaceAllString(separator.ReplaceAllString(name, "_"), "${1}_$2"))
}
