package cluster

import (
	"io"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/highwater/highwater/lease"
)

// Each event is counted once across all nodes, and not again when they replay their logs. Every node reports the gauges
// from its own state.
func TestMetricsCountEachEventOnce(t *testing.T) {
	simulateInParallel(t, testMetricsCountEachEventOnce)
}
func testMetricsCountEachEventOnce(t *testing.T) {
	c := startCluster(t, 3, nil)
	happened := func(kind lease.EventType) (n float64) {
		for _, node := range c.running() {
			n += testutil.ToFloat64(node.metrics.events.WithLabelValues(string(kind)))
		}
		return n
	}
	for _, name := range c.names {
		c.mustAcquire(c.node(name), name, time.Hour)
	}
	short := c.mustAcquire(c.follower(), "short", time.Second)
	waited := acquire("short", "w", time.Hour)
	waited.Wait = time.Minute
	if _, err := c.follower().Acquire(c.context(), waited); err != nil { // when the first one has expired
		t.Fatal(err)
	}
	// The leader counts an entry before it proposes the next. A follower can deliver the grant sooner.
	c.queue("short")
	for kind, want := range map[lease.EventType]float64{lease.EventGranted: 5, lease.EventExpired: 1, lease.EventQueued: 1, lease.EventReleased: 0} {
		if got := happened(kind); got != want {
			t.Errorf("%s: %v, want %v", kind, got, want)
		}
	}
	c.stopAll()
	for _, name := range c.names {
		c.start(name)
	}
	c.waitReady(c.names...)
	if got := happened(lease.EventGranted); got != 0 {
		t.Errorf("%v grants are counted again after a restart", got)
	}
	for _, n := range c.running() {
		registry := prometheus.NewRegistry()
		registry.MustRegister(n)
		if problems, err := testutil.GatherAndLint(registry); err != nil || len(problems) > 0 {
			t.Errorf("%v %v", problems, err)
		}
		families, err := registry.Gather()
		if err != nil {
			t.Fatal(err)
		}
		got := map[string]float64{}
		for _, f := range families {
			got[f.GetName()] = f.GetMetric()[0].GetGauge().GetValue()
		}
		for name, want := range map[string]float64{"leases": 4, "members": 3, "ready": 1, "tokens_left": float64(lease.MaxToken - short.Token - 1)} {
			if got["highwater_"+name] != want {
				t.Errorf("%s: highwater_%s is %v, want %v", n.cfg.NodeID, name, got["highwater_"+name], want)
			}
		}
		if got["highwater_disk_free_bytes"] <= 0 {
			t.Error("no disk")
		}
	}
}

func TestOnlyACompleteBackupSetsItsTimestamp(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c := startCluster(t, 1, nil)
		n := c.leader()
		r, w := io.Pipe()
		go func() {
			_, err := ReadBackupHeader(r)
			r.CloseWithError(err)
		}()
		err := n.Backup(c.context(), w, false)
		if got := testutil.ToFloat64(n.metrics.lastBackup); err == nil || got != 0 {
			t.Errorf("an interrupted backup returned %v and set the timestamp %v, want an error and 0", err, got)
		}
		err = n.Backup(c.context(), io.Discard, false)
		if got, want := testutil.ToFloat64(n.metrics.lastBackup), float64(n.cfg.Now().Unix()); err != nil || got != want {
			t.Errorf("a complete backup returned %v and set the timestamp %v, want %v", err, got, want)
		}
	})
}
