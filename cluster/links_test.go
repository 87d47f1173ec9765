package cluster

import (
	"slices"
	"testing"

	"github.com/highwater/highwater/cluster/internal/memnet"
)

func TestEveryNodeSeesABrokenLinkBetweenFollowers(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := startCluster(t, 3, defaultTimeouts)
		leader := c.leader()
		rest := c.others(leader.cfg.NodeID)
		sees := func(n *Node, want ...Link) {
			t.Helper()
			c.eventually(n.cfg.NodeID+" sees the links", func() bool { return slices.Equal(n.Status().BrokenLinks, want) })
		}
		c.eventually("all are healthy", c.allHealthy)
		c.sim.link(rest[0], rest[1], func(l *memnet.Link) { l.Reject = true })
		sees(leader, Link{rest[0], rest[1]})
		sees(c.node(rest[1]), Link{rest[0], rest[1]})
		c.net.healAll()
		sees(leader)

		c.kill(rest[1]) // a node that is down already counts as unhealthy
		c.eventually("the other follower notices", func() bool {
			reported, _, _ := leader.peers.Latest(rest[0])
			return len(reported.Unreachable) > 0 && !c.allHealthy()
		})
		sees(leader)
	})
}
