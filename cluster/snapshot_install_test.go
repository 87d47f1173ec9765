package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// corruptReceived corrupts the first snapshots that a stopped node stores after its next start, and counts all of them.
func (c *testCluster) corruptReceived(name string, copies int32) (received *atomic.Int32) {
	received = new(atomic.Int32)
	dir := c.config(name).DataDir
	c.config(name).hooks.write = func() error {
		if !calledFrom("(*checksumSink).Close") || received.Add(1) > copies {
			return nil
		}
		files, _ := filepath.Glob(filepath.Join(dir, "snapshots", "*.tmp", "state.bin"))
		f, err := os.OpenFile(files[0], os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		_, err = f.WriteAt([]byte("corrupt"), 1000)
		return errors.Join(err, f.Close())
	}
	return received
}

func TestFollowerRecoversFromAFailedInstallation(t *testing.T) {
	heavy(t)
	t.Parallel()
	for name, restart := range map[string]bool{"running": false, "restarted": true} {
		runSimulated(t, name, func(t *testing.T) {
			c := startCluster(t, 3, func(_ int, config *Config) { smallSegments(config) })
			l, away := c.leader(), c.follower().cfg.NodeID
			c.kill(away)
			c.writeLargeEntries(l, 1)
			held := c.mustAcquire(l, "r", time.Hour)
			err := l.transport.Reconfigure(func(c *raft.ReloadableConfig) { c.TrailingLogs = 0 })
			if err := errors.Join(err, l.raft.Load().Snapshot().Error()); err != nil {
				t.Fatal(err)
			}
			received := c.corruptReceived(away, 3) // more than the store keeps

			// Without a delay, endless resends would keep simulated time from advancing.
			c.net.delay(l.cfg.NodeID, away, 100*time.Millisecond)
			c.start(away)
			if restart {
				c.eventually("a copy is stored", func() bool { return received.Load() > 0 })
				c.net.cut(l.cfg.NodeID, away)
				time.Sleep(time.Second)
				c.kill(away)
				c.start(away)
				c.net.healAll()
			}
			c.waitReady(away)
			if got, _, err := c.node(away).GetLease(c.context(), "r", true); got.Token != held.Token || received.Load() < 4 {
				t.Errorf("token %d after %d snapshots, %v; want %d", got.Token, received.Load(), err, held.Token)
			}
		})
	}
}

// A follower that has fallen behind the leader's log cannot get its own snapshot confirmed.
func TestUnconfirmedSnapshotYieldsToTheLeaders(t *testing.T) {
	simulateInParallel(t, testUnconfirmedSnapshotYieldsToTheLeaders)
}
func testUnconfirmedSnapshotYieldsToTheLeaders(t *testing.T) {
	c := startCluster(t, 3, steady)
	l, f := c.leader(), c.follower()
	behind := f.cfg.NodeID
	c.mustAcquire(l, "before", time.Hour)
	c.mustAcquire(l, "commits it on the follower", time.Hour)
	c.eventually("it has applied a lease", func() bool { return f.machine.Info().Leases > 0 })
	c.isolate(behind)
	for i := range 5 {
		c.mustAcquire(l, fmt.Sprint("missed/", i), time.Hour)
	}
	err := l.transport.Reconfigure(func(c *raft.ReloadableConfig) { c.TrailingLogs = 0 })
	if err := errors.Join(err, l.raft.Load().Snapshot().Error()); err != nil {
		t.Fatal(err)
	}
	c.sim.sever(l.cfg.NodeID, behind)

	f.snapshots.add(snapshotBytes)
	began := time.Now()
	c.eventually("its own snapshot waits", func() bool {
		partial, _ := filepath.Glob(filepath.Join(f.cfg.DataDir, "snapshots", "*.tmp"))
		return len(partial) > 0
	})
	c.heal()
	c.eventually("it has caught up", func() bool { return f.machine.Info().Leases == l.machine.Info().Leases })
	if took := time.Since(began); took >= f.pollTimeout() {
		t.Errorf("it took %v, which is longer than its own snapshot waits", took)
	}
}

func TestNodeStartsAfterACrashAtAnyWriteOfAnInstallation(t *testing.T) {
	for _, step := range []string{"(*checksumSink).Close", "SnapshotLoaded", "removeOldLogs"} {
		runSimulated(t, step, func(t *testing.T) {
			c := startCluster(t, 3, productionDefaults)
			l, away := c.leader(), c.follower().cfg.NodeID
			c.kill(away)
			c.issue(l, 5)
			if err := c.snapshotAndCompact(l); err != nil {
				t.Fatal(err)
			}
			c.config(away).hooks.write = func() error {
				if calledFrom(step) {
					c.process(away).crash()
					return errCrashed
				}
				return nil
			}
			c.start(away)
			<-c.process(away).gone
			c.config(away).hooks.write = nil
			if step == "SnapshotLoaded" { // it is stored, but nothing has shown that it is readable
				files, _ := filepath.Glob(filepath.Join(c.config(away).DataDir, "snapshots", "*", "state.bin"))
				if err := os.Truncate(files[0], 10); err != nil {
					t.Fatal(err)
				}
			}
			c.start(away)
			c.waitReady(away)
		})
	}
}

func TestLeaderReplacesItsDeletedSnapshots(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c := startJoinable(t, 3, smallSegments)
		c.issue(c.leader(), 5)
		for _, n := range c.running() { // whichever leads has none
			if err := errors.Join(c.snapshotAndCompact(n), os.RemoveAll(filepath.Join(n.cfg.DataDir, "snapshots"))); err != nil {
				t.Fatal(err)
			}
		}
		name := c.follower().cfg.NodeID
		c.loseDisk(name)
		c.mustRemove(name)
		c.start(name)
		c.waitReady(c.names...)
		c.restartAll()
		c.waitReady(c.names...)
	})
}
