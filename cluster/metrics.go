package cluster

import (
	"math"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/highwater/highwater/lease"
)

// gauges calls emit with the current value of each gauge.
func (n *Node) gauges(emit func(name, help string, value float64)) {
	info, status := n.machine.Info(), n.Status()
	emit("leases", "Resources that are held.", float64(info.Leases))
	emit("sessions", "Live sessions.", float64(info.Sessions))
	emit("waiters", "Queued requests.", float64(info.Waiters))
	emit("longest_queue", "Length of the longest queue.", float64(n.machine.LongestQueue()))
	emit("idempotency_keys", "Stored idempotency keys.", float64(info.Keys))
	emit("sequences", "Sequences that exist.", float64(info.Sequences))
	emit("frozen_sequences", "Sequences that issue nothing until they are restarted.", float64(info.Frozen))
	emit("state_bytes", "Estimated memory of the state, without history and events.", float64(info.Size))
	emit("state_limit_bytes", "The cluster's limit on highwater_state_bytes, or 0.", float64(info.Capacity))
	emit("memory_limit_bytes", "This node's memory limit, or 0.", float64(n.cfg.MemoryLimit))
	emit("last_token", "The last token issued, or the floor.", float64(info.LastToken))
	emit("token_floor", "The value that all new tokens exceed.", float64(info.Floor))
	emit("tokens_left", "Tokens that can still be issued.", float64(lease.MaxToken-info.LastToken))
	// Raft cannot step down during a stalled write, but the node has stopped leading and may have a successor.
	emit("leader", "1 if this node is the leader.", oneIf(n.leader.current().self && !n.store.Stalled()))
	emit("ready", "1 if this node can serve requests.", oneIf(n.Ready() == nil))
	emit("diverged", "1 if a majority has contradicted this node's state.", oneIf(n.divergence.err() != nil))
	emit("rollback_unprotected", "1 if a restore of volumes could repeat tokens, or may have.",
		oneIf(n.unprotected() != ""))
	emit("digest_mismatches", "Voters whose state differs from this node's.", float64(len(n.divergence.dissenters.Load())))
	emit("members", "Cluster members known to this node.", float64(len(n.members())))
	emit("term", "Current Raft term.", float64(status.Term))
	emit("commit_index", "Index of the last log entry known to be committed.", float64(status.CommitIndex))
	emit("applied_index", "Index of the last log entry applied on this node.", float64(info.Index))

	age, free := math.Inf(1), math.NaN()
	if d := n.age(); d != unknownAge {
		age = d.Seconds()
	}
	if bytes, err := n.store.FreeBytes(); err == nil {
		free = float64(bytes)
	}
	emit("state_age_seconds", "Maximum age of this node's state; +Inf until it hears from a leader.", age)
	emit("disk_free_bytes", "Free space on the disk of --data-dir.", free)
	write, _ := n.store.WriteLatency()
	emit("disk_write_seconds", "Median duration of the last nine durable writes; 0 on an idle node.", write.Seconds())
}

func oneIf(yes bool) float64 {
	if yes {
		return 1
	}
	return 0
}

var usageDesc = prometheus.NewDesc("highwater_api_key_usage", "State that belongs to each API key.",
	[]string{"api_key", "kind"}, nil)

// Describe implements prometheus.Collector.
func (n *Node) Describe(descs chan<- *prometheus.Desc) {
	prometheus.DescribeByCollect(n, descs)
	// DescribeByCollect omits the usage metric while it has no series, so describe that metric explicitly.
	descs <- usageDesc
}

// Collect implements prometheus.Collector.
func (n *Node) Collect(out chan<- prometheus.Metric) {
	m := n.metrics
	for _, c := range []prometheus.Collector{m.events, m.elections, m.commits, m.requests, m.waits, m.lastBackup} {
		c.Collect(out)
	}
	for name, u := range n.machine.Usage() {
		for kind, value := range map[string]int64{
			"leases": int64(u.Leases), "sessions": int64(u.Sessions), "waiters": int64(u.Waiters),
			"sequences": int64(u.Sequences), "idempotency_keys": int64(u.Keys), "bytes": u.Bytes,
		} {
			out <- prometheus.MustNewConstMetric(usageDesc, prometheus.GaugeValue, float64(value), name, kind)
		}
	}
	n.gauges(func(name, help string, value float64) {
		desc := prometheus.NewDesc("highwater_"+name, help, nil, nil)
		out <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value)
	})
}
