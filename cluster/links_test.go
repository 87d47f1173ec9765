package cluster

import (
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/cluster/internal/memnet"
)

func TestEveryNodeSeesABrokenLinkBetweenFollowers(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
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

func TestConfiguredWarningsReachOtherNodes(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c := startCluster(t, 2, func(_ int, config *Config) {
			config.Warnings = func() []string { return []string{"its file is refused", "\xff" + strings.Repeat("x", 1<<17)} }
		})
		c.eventually("n1 shows the warning of n2", func() bool {
			s := c.node("n1").Status().Nodes[1]
			return s.Healthy && strings.Contains(s.Reason, "its file is refused; ")
		})
	})
}
