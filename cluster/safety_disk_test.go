package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/nodetest"
	"github.com/highwater/highwater/cluster/internal/storage"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// gate is a disk that can be made to stall, or to fail once.
type gate struct {
	shut atomic.Pointer[chan struct{}]
	fail atomic.Bool
}

// gated starts a cluster whose disks have gates.
func gated(t *testing.T, nodes int) (*testCluster, map[string]*gate) {
	gates := map[string]*gate{}
	return startCluster(t, nodes, func(_ int, config *Config) {
		g := &gate{}
		gates[config.NodeID] = g
		config.hooks.write, config.LeaderWait = g.write, 500*time.Millisecond
	}), gates
}

func (g *gate) write() error {
	if shut := g.shut.Load(); shut != nil && !underMutex() {
		<-*shut
	}
	if g.fail.CompareAndSwap(true, false) {
		return errors.New("input/output error")
	}
	return nil
}

// freeze stalls the disk, and returns the function that resumes it.
func (g *gate) freeze() (thaw func()) {
	shut := make(chan struct{})
	g.shut.Store(&shut)
	return func() {
		if g.shut.CompareAndSwap(&shut, nil) {
			close(shut)
		}
	}
}

// The leader's disk stalls. Another node leads, and the old leader reports why it is unready. Its requests in flight
// get true responses, and it recovers.
func TestLeaderWhoseDiskStalls(t *testing.T) { simulateInParallel(t, testLeaderWhoseDiskStalls) }
func testLeaderWhoseDiskStalls(t *testing.T) {
	c, gates := gated(t, 3)
	old := c.leader()
	before := c.mustAcquire(old, "a", time.Hour)
	thaw := gates[old.cfg.NodeID].freeze()
	defer thaw()
	pending := make(chan error, 1)
	go func() {
		_, err := old.Acquire(c.context(), acquire("b", "h", time.Hour))
		pending <- err
	}()
	c.eventually("another leads", func() bool {
		for _, n := range c.running() {
			if n != old && n.leader.current().self && n.Ready() == nil {
				return true
			}
		}
		return false
	})
	nodetest.WantError(t, old.Ready(), "pending", old.cfg.DataDir)
	var leaders []string
	for _, n := range c.running() {
		n.gauges(func(name, _ string, value float64) {
			if name == "leader" && value == 1 {
				leaders = append(leaders, n.cfg.NodeID)
			}
		})
	}
	if len(leaders) != 1 || leaders[0] == old.cfg.NodeID {
		t.Errorf("highwater_leader is 1 on %v, want only the successor of %s", leaders, old.cfg.NodeID)
	}
	after := c.mustAcquire(c.node(c.others(old.cfg.NodeID)[0]), "c", time.Hour)
	if after.Token <= before.Token {
		t.Errorf("token %d after %d", after.Token, before.Token)
	}
	thaw()
	// Until it learns of the election, it can be ready as the leader of its old term.
	c.eventually("the old leader catches up", func() bool { return old.machine.Info().LastToken >= after.Token })
	c.waitReady(c.names...)
	var e *lease.Error
	if err := <-pending; err != nil && (!errors.As(err, &e) || e.Applied == "") {
		t.Errorf("%v", err)
	}
	if l, _, err := old.GetLease(c.context(), "c", false); err != nil || l.Token != after.Token {
		t.Errorf("%+v, %v", l, err)
	}
}

func TestStatusOfAStalledLeaderNamesNoLeader(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c, gates := gated(t, 3)
		n := c.leader()
		defer gates[n.cfg.NodeID].freeze()()
		go n.Acquire(c.context(), acquire("a", "h", time.Hour))
		c.eventually("the disk is stalled", n.store.Stalled)
		s := n.Status()
		if s.Leader != "" || slices.ContainsFunc(s.Nodes, func(n NodeStatus) bool { return n.Role == RoleLeader }) {
			t.Errorf("Status returned leader %q and nodes %+v, want no leader", s.Leader, s.Nodes)
		}
	})
}

// A follower with a stalled disk does not count for the leader, although Raft would acknowledge heartbeats. With the
// third node down, no node may assume a quorum.
func TestFollowerWhoseDiskStalls(t *testing.T) { simulateInParallel(t, testFollowerWhoseDiskStalls) }
func testFollowerWhoseDiskStalls(t *testing.T) {
	c, gates := gated(t, 3)
	leader, frozen := c.leader(), c.follower()
	defer gates[frozen.cfg.NodeID].freeze()()
	c.mustAcquire(leader, "a", time.Hour) // committed by the other two; the third blocks on it
	c.eventually("it says so", func() bool { return frozen.store.Stalled() })
	for _, name := range c.others(leader.cfg.NodeID) {
		if name != frozen.cfg.NodeID {
			c.kill(name)
		}
	}
	c.eventually("nobody leads", func() bool { return !leader.leader.current().known() })
	var e *lease.Error
	if _, err := leader.Acquire(c.context(), acquire("b", "h", time.Hour)); !errors.As(err, &e) || e.Code != lease.CodeNoLeader || e.Applied != lease.AppliedNo {
		t.Errorf("%v", err)
	}
}

// A write fails once, and the next would succeed. The node exits and writes nothing more, neither later entries nor a
// vote. It restarts with all that it had.
func TestFailedWriteEndsTheNode(t *testing.T) { simulateInParallel(t, testFailedWriteEndsTheNode) }
func testFailedWriteEndsTheNode(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		c, gates := gated(t, nodes)
		n := c.leader()
		held := c.mustAcquire(n, "a", time.Hour)
		gates[n.cfg.NodeID].fail.Store(true)
		if l, err := n.Acquire(c.context(), acquire("b", "h", time.Hour)); applied(err) != lease.AppliedUnknown {
			t.Errorf("%d nodes: a write that the disk refused gave %+v, %v, want an unknown outcome", nodes, l, err)
		}
		<-n.Done()
		nodetest.WantError(t, n.Err(), "input/output error", n.cfg.DataDir)
		last, err := n.store.Log.LastIndex()
		if err != nil {
			t.Fatal(err)
		}
		if err := n.store.Log.StoreLog(&raft.Log{Index: last + 1, Term: 1}); err == nil {
			t.Error("StoreLog succeeded after a failed write, want an error")
		}
		if nodes == 1 {
			c.eventually("Raft stands for election, with a term that it cannot store", func() bool { return n.raft.Load().State() == raft.Candidate })
		}
		c.kill(n.cfg.NodeID)
		c.start(n.cfg.NodeID)
		c.waitReady(c.names...)
		if l, _, err := c.node(n.cfg.NodeID).GetLease(c.context(), "a", false); err != nil || l.Token != held.Token {
			t.Errorf("%+v, %v", l, err)
		}
	}
}

// The leader's data directory is deleted. Another node leads, and the old leader prints a remedy. Once all directories
// are gone, no write is acknowledged, because it would be lost with the processes. A backup still works.
func TestDirectoriesAreGone(t *testing.T) { simulateInParallel(t, testDirectoriesAreGone) }
func testDirectoriesAreGone(t *testing.T) {
	c := startCluster(t, 3, func(_ int, config *Config) { config.LeaderWait = 500 * time.Millisecond })
	old := c.leader()
	held := c.mustAcquire(old, "a", time.Hour)
	away := func(n *Node) string { return n.cfg.DataDir + "-away" }
	take := func(n *Node) {
		t.Helper()
		if err := errors.Join(os.Rename(n.cfg.DataDir, away(n)), os.Mkdir(n.cfg.DataDir, 0o700)); err != nil {
			t.Fatal(err)
		}
		c.eventually(n.cfg.NodeID+" says so", func() bool {
			err := n.Ready()
			return err != nil && strings.Contains(err.Error(), "files have disappeared from "+n.cfg.DataDir)
		})
	}
	take(old)
	c.leader() // a different one, which is ready
	c.eventually("the leader reports only that node", func() bool {
		return !slices.ContainsFunc(c.leader().Status().Nodes, func(s NodeStatus) bool { return s.FilesDisappeared != (s.ID == old.cfg.NodeID) })
	})
	c.mustAcquire(old, "b", time.Hour)
	for _, name := range c.others(old.cfg.NodeID) {
		take(c.node(name))
	}
	c.eventually("writes are refused", func() bool {
		_, err := old.Renew(c.context(), lease.RenewRequest{Resource: "a", Token: held.Token})
		return applied(err) == lease.AppliedNo && strings.Contains(err.Error(), "almost full or missing")
	})
	if err := old.Backup(c.context(), io.Discard, false); err != nil {
		t.Errorf("no backup: %v", err)
	}
	if err := os.WriteFile(filepath.Join(old.cfg.DataDir, "log-end"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	c.eventually("other files are there", func() bool { return strings.Contains(hint.Of(old.Ready()), "delete nothing") })
	if old.disk.filesDisappeared() {
		t.Error("filesDisappeared is true for files that were replaced, want false")
	}
	for _, n := range c.running() {
		if err := errors.Join(os.RemoveAll(n.cfg.DataDir), os.Rename(away(n), n.cfg.DataDir)); err != nil {
			t.Fatal(err)
		}
	}
	c.waitReady(c.names...)
	c.mustAcquire(old, "c", time.Hour)
}

// One part of every directory is deleted. The nodes must not acknowledge leases that no restart would find.
func TestDeletedPartsStopWrites(t *testing.T) {
	heavy(t)
	t.Parallel()
	for _, part := range []string{"wal", "stable.db", "log-end"} {
		runSimulated(t, part, func(t *testing.T) {
			c := startCluster(t, 3, func(_ int, config *Config) { config.LogStore = LogStoreWAL })
			c.mustAcquire(c.leader(), "a", time.Hour)
			for _, n := range c.running() {
				if err := os.RemoveAll(filepath.Join(n.cfg.DataDir, part)); err != nil {
					t.Fatal(err)
				}
			}
			time.Sleep(5 * diskInterval) // a leader first tries a successor that has not noticed yet
			for _, n := range c.running() {
				nodetest.WantError(t, n.Ready(), "files have disappeared", part)
				if _, err := n.Acquire(c.context(), acquire("b", "h", time.Hour)); applied(err) != lease.AppliedNo {
					t.Errorf("acquire: %v", err)
				}
				if err := n.Backup(c.context(), io.Discard, false); err != nil {
					t.Errorf("no backup: %v", err)
				}
			}
		})
	}
}

// A running node's data is corrupt on disk when another node needs it. Its state in memory is intact, so it takes a new
// snapshot.
func TestCorruptionThatAFollowerNeeds(t *testing.T) {
	t.Parallel()
	for name, files := range map[string]string{"the log": filepath.Join("wal", "*.wal"), "the snapshot": filepath.Join("snapshots", "*", "state.bin")} {
		runSimulated(t, name, func(t *testing.T) {
			c := startCluster(t, 3, func(_ int, config *Config) { config.LogStore = LogStoreWAL })
			down := c.follower().cfg.NodeID
			c.kill(down)
			held := c.mustAcquire(c.leader(), "damaged", time.Hour)
			for i := range storage.CachedEntries { // Raft reads the latest entries from memory
				c.mustAcquire(c.leader(), fmt.Sprint("a", i), time.Hour)
			}
			if name == "the snapshot" {
				for _, n := range c.running() {
					n.snapshots.pending.Store(100 * snapshotBytes) // none of the log is kept
				}
				c.mustAcquire(c.leader(), "b", time.Hour)
				c.eventually("snapshots", func() bool {
					for _, n := range c.running() {
						if first, err := n.store.Log.FirstIndex(); err != nil || first < storage.CachedEntries {
							return false
						}
					}
					return true
				})
			}
			for _, n := range c.running() {
				found, _ := filepath.Glob(filepath.Join(n.cfg.DataDir, files))
				content, err := os.ReadFile(found[0])
				if err != nil {
					t.Fatal(err)
				}
				f, err := os.OpenFile(found[0], os.O_WRONLY, 0)
				if err != nil {
					t.Fatal(err)
				}
				_, err = f.WriteAt([]byte("D"), int64(bytes.Index(content, []byte("damaged"))))
				if err := errors.Join(err, f.Close()); err != nil {
					t.Fatal(err)
				}
			}
			c.start(down)
			c.waitReady(c.names...)
			c.eventually("the node has caught up", func() bool {
				l, _, err := c.node(down).GetLease(c.context(), "damaged", true)
				return err == nil && l.Token == held.Token
			})
		})
	}
}
