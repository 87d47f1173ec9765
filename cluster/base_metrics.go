package cluster

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/highwater/highwater/fsm"
	"github.com/highwater/highwater/lease"
)

type metrics struct {
	// events counts lease events by type. Only the node that proposed an entry counts its events, because every node
	// applies every entry, and applies it again after a restart. Events in flight when a leader dies are not counted.
	events    *prometheus.CounterVec
	elections prometheus.Counter
	commits   prometheus.Histogram
	requests  prometheus.Histogram
	waits     prometheus.Histogram
	// lastBackup is the time of the last backup. It is not stored, because taking a backup must not write to disk. A
	// backup is the way to rescue the state of a node whose disk has failed, and a failed write would stop that node.
	lastBackup prometheus.Gauge
}

func newMetrics() metrics {
	m := metrics{
		events: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "highwater_events_total",
			Help: "Resource events by type, counted on the leader.",
		}, []string{"type"}),
		elections: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "highwater_elections_won_total",
			Help: "Times this node became leader.",
		}),
		commits: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "highwater_commit_duration_seconds",
			Help:    "Time from proposing a log entry to applying it, on the leader.",
			Buckets: prometheus.ExponentialBuckets(0.00025, 2, 16),
		}),
		requests: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "highwater_entry_requests",
			Help:    "Requests batched in one log entry, on the leader.",
			Buckets: prometheus.ExponentialBuckets(1, 2, 13),
		}),
		waits: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "highwater_wait_duration_seconds",
			Help:    "Time that granted requests spent queued, on the node that received them.",
			Buckets: prometheus.ExponentialBuckets(0.001, 4, 12),
		}),
		lastBackup: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "highwater_last_backup_timestamp_seconds",
			Help: "Unix time at which this node last sent a complete backup; 0 if it has sent none since it started.",
		}),
	}
	for _, kind := range lease.EventTypes {
		m.events.WithLabelValues(string(kind)) // export zeros from the start
	}
	return m
}

// committed updates the metrics for a committed entry that this node proposed.
func (m metrics) committed(o fsm.Outcome, requests int, took time.Duration) {
	m.commits.Observe(took.Seconds())
	if requests > 0 { // an entry without requests only advances time
		m.requests.Observe(float64(requests))
	}
	for kind, n := range o.Happened {
		m.events.WithLabelValues(string(kind)).Add(float64(n))
	}
}
