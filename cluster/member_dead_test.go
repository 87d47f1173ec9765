package cluster

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/cluster/internal/member"
)

func TestWhichDeadNodesAreRemoved(t *testing.T) {
	for name, c := range map[string]struct {
		after     time.Duration
		minVoters int
		voter     bool
		polls     string // of n4, one a minute: + responds, - is silent
		want      bool
	}{
		"off by default":       {0, 3, true, "-----", false},
		"overdue":              {2 * time.Minute, 3, true, "---", true},
		"not yet":              {2 * time.Minute, 3, true, "+--", false},
		"a response resets it": {2 * time.Minute, 3, true, "--+--", false},
		"at the minimum":       {2 * time.Minute, 4, true, "-----", false},
		"a nonvoter":           {2 * time.Minute, 4, false, "---", true},
	} {
		members := member.List{
			{ID: "n1", Voter: true}, {ID: "n2", Voter: true}, {ID: "n3", Voter: true}, {ID: "n4", Voter: c.voter},
		}
		cfg, silent := Config{NodeID: "n1", RemoveDeadAfter: c.after, MinVoters: c.minVoters}, silence{}
		for i, poll := range c.polls {
			responds := func(m member.Member) bool { return m.ID != "n4" || poll == '+' }
			dead, ok := silent.overdue(cfg, members, responds, time.Unix(60*int64(i), 0))
			if ok != (c.want && i == len(c.polls)-1) || ok && dead.ID != "n4" {
				t.Errorf("%s: poll %d removes %q", name, i, dead.ID)
			}
		}
	}
}

func TestDeadNodeIsRemovedAndRejoins(t *testing.T) {
	simulateInParallel(t, testDeadNodeIsRemovedAndRejoins)
}
func testDeadNodeIsRemovedAndRejoins(t *testing.T) {
	c := startJoinable(t, 4, func(config *Config) { config.RemoveDeadAfter = 5 * time.Second })
	c.kill("n4")
	c.eventually("n4 is removed", func() bool {
		_, ok := c.leader().membership.committed().Members.Find("n4")
		return !ok
	})
	c.start("n4")
	c.waitReady("n4")
}

// The checks before a removal take seconds, and poll the node once more.
func TestNodeThatReturnsDuringItsRemovalStays(t *testing.T) {
	simulateInParallel(t, testNodeThatReturnsDuringItsRemovalStays)
}
func testNodeThatReturnsDuringItsRemovalStays(t *testing.T) {
	var silent atomic.Pointer[string] // the address at which nothing responds
	c := startCluster(t, 4, func(i int, config *Config) {
		steady(i, config)
		config.RemoveDeadAfter = time.Hour
		dial := config.Dial
		config.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			if at := silent.Load(); at != nil && *at == addr {
				return unreachable(ctx, addr)
			}
			return dial(ctx, addr)
		}
	})
	leader := c.leader()
	returns, _ := leader.members().Find(c.follower().cfg.NodeID)
	silent.Store(&returns.ClusterAddr)
	c.eventually(returns.ID+" is silent", func() bool { _, ok := leader.peers.Recent(returns); return !ok })
	silent.Store(nil)
	leader.membership.removeDead(c.context(), silence{returns.ServerID(): time.Now().Add(-time.Hour)})
	if !leader.members().Has(returns.ServerID()) {
		t.Errorf("%s was removed although it responds", returns.ID)
	}
}
