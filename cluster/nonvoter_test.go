package cluster

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/memnet"
)

// In these tests, a leader dies when an entry could have reached only a node that does not campaign. The others need
// that node's vote.

// deliveryTime lets an entry cross every working link in simulated time. No election timer fires within it.
const deliveryTime = 20 * time.Millisecond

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

// One voter has the uncommitted promotion of n6. A later leader lacks it, so n6 is a nonvoter again.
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
