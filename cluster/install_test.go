package cluster

import (
	"errors"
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
