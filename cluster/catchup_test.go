package cluster

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/memnet"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// writeLargeEntries commits entries of nearly a MiB each. It returns the number of leases, and their least size.
func (c *testCluster) writeLargeEntries(n *Node, entries int) (leases, size int) {
	metadata := []byte(`{"a":"` + strings.Repeat("x", 1900) + `"}`)
	for range entries {
		var batch lease.BatchRequest
		for range 400 {
			r := acquire(fmt.Sprint("large/", leases), "h", time.Hour)
			r.Metadata = metadata
			batch.Operations = append(batch.Operations, lease.Operation{Acquire: &r})
			leases++
		}
		if _, err := n.Batch(c.context(), batch); err != nil {
			c.Fatal(err)
		}
	}
	return leases, leases * len(metadata)
}

// writeLargeSnapshot is writeLargeEntries, after which a follower that missed them needs a snapshot.
func (c *testCluster) writeLargeSnapshot(n *Node, entries int) (leases, size int) {
	leases, size = c.writeLargeEntries(n, entries)
	if err := n.transport.Reconfigure(func(c *raft.ReloadableConfig) { c.TrailingLogs = 0 }); err != nil {
		c.Fatal(err)
	}
	if err := n.raft.Load().Snapshot().Error(); err != nil {
		c.Fatal(err)
	}
	return leases, size
}

// At 10 Mbit/s the missed entries take longer than one RPC's timeout, and at 2 Mbit/s so does each of them.
func TestFollowerCatchesUpOverAThinLink(t *testing.T) {
	heavy(t)
	t.Parallel()
	for _, mbits := range testkit.First(t, 1, []int{2, 10}) {
		t.Run(fmt.Sprint(mbits, "Mbit"), func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				c := startCluster(t, 3, nil)
				l, away := c.leader(), c.follower().cfg.NodeID
				c.kill(away)
				leases, size := c.writeLargeEntries(l, 7)
				rate := mbits * 1e6 / 8
				c.sim.link(l.cfg.NodeID, away, func(l *memnet.Link) { l.Rate = rate })
				f, began := c.start(away), time.Now()
				c.eventually("it has caught up", func() bool { return f.machine.Info().Leases == leases })
				least := time.Duration(size) * time.Second / time.Duration(rate)
				if took := time.Since(began); took < least || took > least*3/2 {
					t.Errorf("it took %v; the link needs %v", took, least)
				}
			})
		})
	}
}

// Nothing commits until the follower has its snapshot, which takes so long that the leader steps down meanwhile.
func TestQuorumReturnsAfterASlowSnapshot(t *testing.T) {
	heavy(t)
	simulateInParallel(t, testQuorumReturnsAfterASlowSnapshot)
}
func testQuorumReturnsAfterASlowSnapshot(t *testing.T) {
	c := startCluster(t, 3, nil)
	l := c.leader()
	away, lost := c.others(l.cfg.NodeID)[0], c.others(l.cfg.NodeID)[1]
	c.kill(away)
	_, size := c.writeLargeSnapshot(l, 6)
	c.sim.link(l.cfg.NodeID, away, func(l *memnet.Link) { l.Rate = size / 20 })
	c.start(away)
	c.kill(lost)
	c.waitReady(away)
	c.mustAcquire(c.leader(), "r", time.Minute)
}

// lostConn behaves as if its peer's machine died once it has taken a MiB: no reset arrives, and reads block. Writes block
// too, unless the kernel has room for the rest.
type lostConn struct {
	net.Conn
	lose    func() bool // reports whether this is the connection to lose
	hasRoom bool
	written int
	lost    atomic.Bool
	closed  chan struct{}
	closing sync.Once
}

func (c *lostConn) Write(b []byte) (int, error) {
	c.written += len(b)
	if c.written > 1<<20 && c.lose() {
		c.lost.Store(true)
	}
	if !c.lost.Load() {
		return c.Conn.Write(b)
	}
	if c.hasRoom {
		return len(b), nil
	}
	<-c.closed
	return 0, net.ErrClosed
}

func (c *lostConn) Read(b []byte) (int, error) {
	if c.lost.Load() {
		<-c.closed
	}
	return c.Conn.Read(b)
}

func (c *lostConn) Close() error {
	c.closing.Do(func() { close(c.closed) })
	return c.Conn.Close()
}

// bufferingConn behaves like a proxy with a large buffer. It takes large writes at once, and then blocks until it has
// passed them all on.
type bufferingConn struct {
	net.Conn
	pending []byte
}

func (c *bufferingConn) Write(b []byte) (n int, err error) {
	if len(c.pending)+len(b) < 16<<10 {
		return c.Conn.Write(b)
	}
	c.pending = append(c.pending, b...)
	if len(c.pending) >= 1500<<10 {
		err = c.flush()
	}
	return len(b), err
}

func (c *bufferingConn) Read(b []byte) (int, error) {
	if err := c.flush(); err != nil {
		return 0, err
	}
	return c.Conn.Read(b)
}

func (c *bufferingConn) flush() (err error) {
	for len(c.pending) > 0 && err == nil {
		var n int
		n, err = c.Conn.Write(c.pending[:min(len(c.pending), 16<<10)])
		c.pending = c.pending[n:]
	}
	return err
}

// startWithWrappedConns starts three nodes, and wraps the connections that they dial while armed is set.
func startWithWrappedConns(t *testing.T, armed *atomic.Bool, wrap func(net.Conn) net.Conn) *testCluster {
	return startCluster(t, 3, func(_ int, config *Config) {
		dial := config.Dial
		config.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			conn, err := dial(ctx, addr)
			if err != nil || !armed.Load() {
				return conn, err
			}
			return wrap(conn), nil
		}
	})
}

func TestSnapshotCrossesASlowProxy(t *testing.T) {
	heavy(t)
	simulateInParallel(t, testSnapshotCrossesASlowProxy)
}
func testSnapshotCrossesASlowProxy(t *testing.T) {
	var armed atomic.Bool
	c := startWithWrappedConns(t, &armed, func(conn net.Conn) net.Conn { return &bufferingConn{Conn: conn} })
	l, away := c.leader(), c.follower().cfg.NodeID
	c.kill(away)
	leases, _ := c.writeLargeSnapshot(l, 3)
	armed.Store(true)
	c.sim.link(l.cfg.NodeID, away, func(l *memnet.Link) { l.Rate = 110_000 })
	f := c.start(away)
	c.eventually("it has caught up", func() bool { return f.machine.Info().Leases == leases })
}

func TestStalledSnapshotIsSentAgain(t *testing.T) {
	heavy(t)
	t.Parallel()
	for name, hasRoom := range map[string]bool{"while sending": false, "while awaiting the response": true} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				var armed, lost atomic.Bool
				c := startWithWrappedConns(t, &armed, func(conn net.Conn) net.Conn {
					lose := func() bool { return lost.CompareAndSwap(false, true) }
					return &lostConn{Conn: conn, lose: lose, hasRoom: hasRoom, closed: make(chan struct{})}
				})
				l, away := c.leader(), c.follower().cfg.NodeID
				c.kill(away)
				leases, _ := c.writeLargeSnapshot(l, 3)
				armed.Store(true)
				c.start(away)
				c.eventually("the transfer has begun", lost.Load)
				c.kill(away)
				time.Sleep(15 * time.Second) // a reboot
				f, returned := c.start(away), time.Now()
				c.eventually("it has caught up", func() bool { return f.machine.Info().Leases == leases })
				if took := time.Since(returned); took > 5*time.Second {
					t.Errorf("it caught up %v after its return, want at most 5s", took)
				}
			})
		})
	}
}

// The entry takes longer than stallTimeout, and each new term sends it from the start.
func TestLargeEntryCommitsOverAThinLink(t *testing.T) {
	simulateInParallel(t, testLargeEntryCommitsOverAThinLink)
}
func testLargeEntryCommitsOverAThinLink(t *testing.T) {
	c := startCluster(t, 3, nil)
	l := c.leader()
	thin := c.node(c.others(l.cfg.NodeID)[0])
	c.kill(c.others(l.cfg.NodeID)[1])
	c.sim.link(l.cfg.NodeID, thin.cfg.NodeID, func(l *memnet.Link) { l.Rate = 140_000 })
	var batch lease.BatchRequest
	for i := range 250 {
		r := acquire(fmt.Sprint("large/", i), "h", time.Hour)
		r.Metadata = []byte(`{"a":"` + strings.Repeat("x", 4000) + `"}`)
		batch.Operations = append(batch.Operations, lease.Operation{Acquire: &r})
	}
	if _, err := l.Batch(c.context(), batch); applied(err) != lease.AppliedUnknown {
		t.Fatalf("the leader did not step down: %v", err)
	}
	c.eventually("the entry commits", func() bool { return thin.machine.Info().Leases == len(batch.Operations) })
	c.mustAcquire(c.leader(), "r", time.Minute)
}
