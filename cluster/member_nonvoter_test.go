package cluster

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/memnet"
)

// deliveryTime lets an entry cross every working link in simulated time. No election timer fires within it.
const deliveryTime = 20 * time.Millisecond

// The removal can reach only the node that leaves, whose vote the others still need.
func TestLeaderDiesDuringARemoval(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, 4, nil)
		leader := c.leader()
		others := c.others(leader.cfg.NodeID)
		leaving, staying := c.node(others[0]), others[1:]
		c.mustAcquire(leader, "before", time.Minute)
		time.Sleep(deliveryTime)

		c.sim.isolate(leader.cfg.NodeID, staying...)
		leader.raft.Load().RemoveServer(leaving.serverID, 0, 0)
		time.Sleep(deliveryTime)
		c.process(leader.cfg.NodeID).powerOff()

		c.mustAcquire(c.node(staying[0]), "after", time.Minute)
	})
}

// One voter has the uncommitted promotion of n6. A later leader lacks it, and dies when its first entry can reach
// only n6. That voter needs the vote of n6, and the others need that voter's.
func TestLeaderDiesAfterALostPromotion(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, 5, nil)
		first := c.leader()
		others := c.others(first.cfg.NodeID)
		informed, rest := others[0], others[1:]
		c.prepareJoinThrough("n6", first)
		joiner := c.start("n6")
		c.waitReady("n6")
		time.Sleep(deliveryTime)

		c.sim.isolate(first.cfg.NodeID, append(slices.Clone(rest), "n6")...)
		c.sim.isolate(informed, append(slices.Clone(rest), "n6")...)
		first.raft.Load().AddVoter(joiner.serverID, raft.ServerAddress(joiner.network.Addr()), 0, 0)
		time.Sleep(deliveryTime)
		c.process(first.cfg.NodeID).powerOff()

		elected := make(chan string, 1)
		var once sync.Once
		for _, name := range rest {
			r := c.node(name).raft.Load()
			c.slowDisk(name, func() time.Duration {
				if r.State() == raft.Leader { // it is about to write its first entry
					once.Do(func() {
						for _, to := range rest {
							c.sim.link(name, to, func(l *memnet.Link) { l.Cut = true })
						}
						elected <- name
					})
				}
				return 0
			})
		}
		second := <-elected
		time.Sleep(deliveryTime)
		c.process(second).powerOff()
		for _, name := range c.others(informed) {
			c.sim.heal(informed, name)
		}

		c.mustAcquire(c.node(informed), "after", time.Minute)
	})
}

func TestNonvoterGetsAnEntryOnlyOnceItIsCommitted(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, 3, nil)
		leader := c.leader()
		voters := c.others(leader.cfg.NodeID)
		c.prepareJoinThrough("n4", leader)
		c.start("n4")
		c.waitReady("n4")
		nonvoter, r := c.node("n4").raft.Load(), leader.raft.Load()
		c.mustAcquire(leader, "before", time.Minute)
		time.Sleep(deliveryTime)

		for _, name := range voters {
			c.sim.delay(leader.cfg.NodeID, name, 2*deliveryTime)
		}
		var acquiring sync.WaitGroup
		acquiring.Go(func() { c.mustAcquire(leader, "after", time.Minute) })
		time.Sleep(deliveryTime)
		last, committed := r.LastIndex(), r.CommitIndex()
		if has := nonvoter.LastIndex(); has != committed || last == committed {
			t.Errorf("the nonvoter has %d of %d entries, and %d are committed", has, last, committed)
		}
		acquiring.Wait()
		c.eventually("the nonvoter has the entry", func() bool { return nonvoter.LastIndex() >= last })
	})
}
