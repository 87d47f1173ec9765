package cluster

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/cluster/internal/nodetest"
	"github.com/highwater/highwater/cluster/internal/peer"
)

// One node is down and behind the compacted log. Another has a wrong state, so the cluster stops.
func TestSnapshotNeverSpreadsAWrongState(t *testing.T) {
	heavy(t)
	simulateInParallel(t, func(t *testing.T) {
		c := startCluster(t, 3, productionDefaults)
		wrong := c.leader()
		right, absent := c.node(c.others(wrong.cfg.NodeID)[0]), c.others(wrong.cfg.NodeID)[1]
		c.kill(absent)
		c.writeLargeEntries(wrong, 2)
		c.mustAcquire(wrong, "r", time.Hour)
		for _, n := range c.running() {
			c.eventually("it is current", func() bool { return n.digest() == wrong.digest() })
			if err := c.snapshotAndCompact(n); err != nil {
				t.Fatal(err)
			}
		}
		corruptState(wrong, 0)
		c.mustAcquire(wrong, "other", time.Hour)
		nodetest.WantError(t, c.snapshotAndCompact(wrong), errUnconfirmedSnapshot.Error())
		c.eventually("the cluster stops", func() bool { return right.Ready() != nil && wrong.Ready() != nil })

		c.start(absent)
		c.wantQuarantined(wrong)
		c.wantHeld(c.leader())
		c.kill(wrong.cfg.NodeID)
	})
}

// startWithoutDials starts a cluster with a lease on "r", and then lets no node open a connection.
func startWithoutDials(t *testing.T) (c *testCluster, allow func()) {
	var refuse atomic.Bool
	c = startCluster(t, 3, func(i int, c *Config) {
		productionDefaults(i, c)
		dial := c.Dial
		c.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			if refuse.Load() {
				return nil, errors.New("too many open files")
			}
			return dial(ctx, addr)
		}
	})
	c.issue(c.leader(), 50) // fills the pools of Raft connections
	c.mustAcquire(c.leader(), "r", time.Hour)
	time.Sleep(time.Second)
	refuse.Store(true)
	return c, func() { refuse.Store(false) }
}

func TestDivergedLeaderStopsWithoutNewConnections(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c, allow := startWithoutDials(t)
		l := c.leader()
		corruptState(l, 0)
		c.mustAcquire(l, "other", time.Hour)
		time.Sleep(1250 * time.Millisecond)
		if got, err := l.Acquire(c.context(), acquire("r", "second", time.Hour)); err == nil {
			t.Errorf("granted a held resource: %+v", got)
		}
		allow()
		c.wantQuarantined(l)
		c.kill(l.cfg.NodeID)
	})
}

func TestSoundClusterServesAndCompactsWithoutNewConnections(t *testing.T) {
	heavy(t)
	simulateInParallel(t, func(t *testing.T) {
		c, allow := startWithoutDials(t)
		defer allow()
		l := c.leader()
		time.Sleep(time.Minute)
		c.issue(l, 1)
		for _, n := range c.running() {
			if err := errors.Join(n.Ready(), c.snapshotAndCompact(n)); err != nil {
				t.Errorf("%s: %v", n.cfg.NodeID, err)
			}
		}
	})
}

func TestLeaderStopsIfOnlyRaftConnectionsRemain(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c, allow := startWithoutDials(t)
		l := c.leader()
		for _, name := range c.others(l.cfg.NodeID) {
			l.forwardServer.mu.Lock()
			l.forwardServer.conns[c.node(name).serverID].conn.Close()
			l.forwardServer.mu.Unlock()
		}
		corruptState(l, 0)
		c.mustAcquire(l, "other", time.Hour)
		time.Sleep(stallTimeout + time.Second)
		if got, err := l.Acquire(c.context(), acquire("r", "second", time.Hour)); err == nil {
			t.Errorf("granted a held resource: %+v", got)
		}
		allow()
		c.wantQuarantined(l)
		c.kill(l.cfg.NodeID)
	})
}

// The leader is trusted and n2 is not, so only n3 can save the advance of the floor.
func TestLeaderWaitsForTheTrustOfADistantVoterButNotOfADeadOne(t *testing.T) {
	for _, fault := range []string{"distant", "crashed", "powered off"} {
		runSimulated(t, fault, func(t *testing.T) {
			c := startCluster(t, 3, steady)
			defer c.stopAll()
			c.transfer("n1")
			leader := c.node("n1")
			c.process("n2").crash()
			c.config("n2").Dial = unreachable // it gains no trust without a probe
			n2, index := c.start("n2"), leader.machine.Info().Index
			c.eventually("n2 has caught up", func() bool { return n2.machine.Info().Index >= index })
			switch fault {
			case "distant":
				c.net.delay("n1", "n3", 150*time.Millisecond)
				c.net.delay("n3", "n1", 150*time.Millisecond)
			case "crashed":
				c.process("n3").crash()
			default:
				c.process("n3").powerOff()
			}
			time.Sleep(peer.RecentContact)
			began := time.Now()
			confirmed, trusted := leader.proposer.Load().poll(leader.members().Voters(), index, true)
			took, lives := time.Since(began), fault == "distant"
			if waited := took > silentVoterWait*3/2; !confirmed || trusted != lives || waited != lives {
				t.Errorf("poll = %t, %t after %v, want a confirmation, with trust and a longer wait: %t", confirmed, trusted, took, lives)
			}
		})
	}
}
