package cluster

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/cluster/internal/task"
	"github.com/highwater/highwater/fsm"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

func TestManySmallOperationsCauseASnapshot(t *testing.T) {
	heavy(t)
	c := startCluster(t, 1, nil)
	n := c.leader()
	next := []lease.Operation{{Next: &lease.NextRequest{Name: "s", Count: 1}}}
	batch := lease.BatchRequest{Operations: slices.Repeat(next, lease.MaxOperations)}
	for range snapshotBytes/operationWeight/lease.MaxOperations + 1 {
		if _, err := n.Batch(c.context(), batch); err != nil {
			t.Fatal(err)
		}
	}
	c.eventually("a snapshot is taken", func() bool { return n.snapshots.lastSize.Load() > 0 })
	if n.snapshots.due() {
		t.Error("another snapshot is due")
	}
}

func TestLargeStateIsSnapshottedLessOften(t *testing.T) {
	s := snapshotter{wake: task.NewSignal()}
	s.lastSize.Store(3 * snapshotBytes)
	entry, operations := fsm.Outcome{Results: make([]fsm.Result, 1024)}, 0
	for ; !s.due(); operations += len(entry.Results) {
		s.applied(entry, 0)
	}
	if want := 3 * snapshotBytes / operationWeight; operations != want {
		t.Errorf("due after %d operations, want %d", operations, want)
	}
}

// smallSegments makes truncated entries unreadable. raft-wal still reads those of its last segment.
func smallSegments(config *Config) { config.hooks.segmentBytes = 4 << 10 }

// writeAndSnapshot writes several small segments of entries and takes a snapshot. It reports whether the log still
// has all those entries.
func (c *testCluster) writeAndSnapshot(leader *Node) (kept bool) {
	c.Helper()
	begins := leader.raft.Load().LastIndex() + 1
	for i := range uint64(8) {
		r := acquire(fmt.Sprint("filler/", begins+i), "h", time.Hour)
		r.Metadata = fmt.Appendf(nil, `{"note":%q}`, strings.Repeat("n", 4000))
		if _, err := leader.Acquire(c.context(), r); err != nil {
			c.Fatal(err)
		}
	}
	leader.snapshots.lastSize.Store(0)
	leader.snapshots.add(snapshotBytes)
	c.eventually("a snapshot is taken", func() bool { return leader.snapshots.lastSize.Load() > 0 })
	first, err := leader.store.Log.FirstIndex()
	return err == nil && first != 0 && first <= begins
}

// snapshotGate counts the snapshots that are sent through its connections, and holds them back until it is opened.
type snapshotGate struct {
	net.Conn
	sent *atomic.Int32
	open <-chan struct{}
}

func (g snapshotGate) Write(p []byte) (int, error) {
	if bytes.Contains(p, []byte("ConfigurationIndex")) { // a field of raft.InstallSnapshotRequest
		g.sent.Add(1)
		<-g.open
	}
	return g.Conn.Write(p)
}

// If each snapshot were outdated by the time it is installed, a busy cluster's follower would never catch up.
func TestLogIsKeptWhileASnapshotIsInstalled(t *testing.T) {
	simulateInParallel(t, testLogIsKeptWhileASnapshotIsInstalled)
}
func testLogIsKeptWhileASnapshotIsInstalled(t *testing.T) {
	var sent atomic.Int32
	installing, finish := context.WithCancel(t.Context())
	defer finish()
	c := startCluster(t, 3, func(i int, config *Config) {
		steady(i, config)
		smallSegments(config)
		dial := config.Dial
		config.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			conn, err := dial(ctx, addr)
			if err != nil {
				return nil, err
			}
			return snapshotGate{conn, &sent, installing.Done()}, nil
		}
	})
	leader, away := c.leader(), c.follower().cfg.NodeID
	c.kill(away)
	c.writeAndSnapshot(leader)
	c.start(away)
	c.eventually("the snapshot is on its way", func() bool { return sent.Load() > 0 })
	c.eventually(away+" responds", func() bool {
		status, _, _ := leader.peers.Latest(away)
		return !status.Healthy
	})
	for range 3 {
		c.writeAndSnapshot(leader)
	}
	finish()
	c.waitReady(away)
	if n := sent.Load(); n != 1 {
		t.Errorf("%d snapshots were sent", n)
	}
	c.eventually(away+" is reported healthy", func() bool {
		status, _, _ := leader.peers.Latest(away)
		return status.Healthy
	})
	c.writeAndSnapshot(leader)
	if c.writeAndSnapshot(leader) {
		t.Error("the log is no longer truncated")
	}
}

// Each discard starts a segment, which takes 16 MiB outside tests.
func TestDiscardsDoNotFillTheDisk(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		runSimulated(t, fmt.Sprint("leader restarts=", restarts), func(t *testing.T) {
			c := startCluster(t, 3, defaultTimeouts)
			defer c.stopAll()
			c.transfer("n1")
			c.kill("n3")
			for round := range testkit.ByTier(t, 5, 5, 14) {
				n := c.node("n1")
				c.process("n2").crash()
				go n.Next(c.context(), lease.NextRequest{Name: "s", Count: 1})
				c.eventually("n1 has an entry to discard", n.transport.WouldDiscard)
				c.start("n2")
				c.eventually("the entry is gone", func() bool { return !n.transport.WouldDiscard() })
				c.waitReady("n1", "n2")
				if restarts {
					c.process("n1").crash()
					c.start("n1")
					c.waitReady("n1", "n2")
				}
				testkit.Must(t, c.leader().MoveLeader(c.context(), "n1"))
				c.waitReady("n1", "n2")
				c.eventually(fmt.Sprintf("n1 has at most 4 segments after %d discards", round+1), func() bool {
					segments, err := filepath.Glob(filepath.Join(c.config("n1").DataDir, "wal", "*.wal"))
					return err == nil && len(segments) <= 4
				})
			}
		})
	}
}
