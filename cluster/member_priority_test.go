package cluster

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/memnet"
	"github.com/highwater/highwater/cluster/internal/nodetest"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// testProbation keeps simulated hours out of the tests. It is still longer than a poll and an election.
const testProbation = 2 * time.Second

// startWithPriorities starts one node for each priority.
func startWithPriorities(t *testing.T, priorities ...int) *testCluster {
	return startCluster(t, len(priorities), func(i int, c *Config) {
		shippedDefaults(i, c)
		c.LeaderPriority, c.hooks.waitingPeriod = priorities[i], testProbation
	})
}

// leads waits until a node leads, and reports whether it did within limit.
func (c *testCluster) leads(name string, limit time.Duration) bool {
	for end := time.Now().Add(limit); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		if c.node(name).established() {
			return true
		}
	}
	return false
}

func (c *testCluster) wantLeads(name string, limit time.Duration) {
	c.Helper()
	if !c.leads(name, limit) {
		c.Fatalf("%s leads after %v, want %s", c.leader().cfg.NodeID, limit, name)
	}
}

// displace restarts a node, so that another leads without an operator's transfer.
func (c *testCluster) displace(name string) {
	c.terminate(name)
	c.otherLeader(name)
	c.start(name)
}

// keepRenewing renews a lease through a node until the test ends, and fails it if a renewal takes longer than limit.
func (c *testCluster) keepRenewing(n *Node, limit time.Duration) {
	held := c.mustAcquire(n, "held", 3*time.Second)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	c.Cleanup(func() {
		cancel()
		<-done
	})
	go func() {
		defer close(done)
		for sleep(ctx, 200*time.Millisecond) {
			began := time.Now()
			_, err := n.Renew(ctx, lease.RenewRequest{Resource: "held", Token: held.Token})
			if took := time.Since(began); ctx.Err() == nil && (err != nil || took > limit) {
				c.Errorf("Renew returned %v after %v, want success within %v", err, took, limit)
			}
		}
	}()
}

func TestLeadershipMovesToTheHighestPriorityAndStays(t *testing.T) {
	heavy(t)
	simulateInParallel(t, func(t *testing.T) {
		c := startWithPriorities(t, 0, 1, 2)
		floor := c.leader().Status().Floor
		c.displace("n3")
		if c.leads("n3", testProbation) {
			t.Errorf("n3 leads within %v of its start, want it on probation", testProbation)
		}
		c.keepRenewing(c.node("n1"), DefaultRaftTimeout/3)
		c.wantLeads("n3", 5*testProbation)
		term := c.leader().Status().Term
		time.Sleep(10 * testProbation)
		got := c.node("n1").Status()
		if got.Term != term || got.Floor != floor {
			t.Errorf("term %d and floor %d, want %d and %d as before", got.Term, got.Floor, term, floor)
		}
		for want, n := range got.Nodes {
			if n.LeaderPriority != want {
				t.Errorf("Status shows priority %d for %s, want %d", n.LeaderPriority, n.ID, want)
			}
		}
	})
}

func TestEqualPrioritiesCauseNoHandover(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c := startWithPriorities(t, 5, 5, 5)
		term := c.leader().Status().Term
		time.Sleep(10 * testProbation)
		if c.leader().Status().Term != term {
			t.Errorf("the term is %d, want %d as before", c.leader().Status().Term, term)
		}
	})
}

func TestLowPriorityDoesNotDelayAFailover(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c := startWithPriorities(t, 9, 0, 0)
		c.wantLeads("n1", 5*testProbation)
		c.waitReady(c.names...)
		time.Sleep(time.Second)
		c.process("n1").crash()
		began := time.Now()
		c.mustAcquire(c.node("n2"), "r", time.Minute)
		if time.Since(began) >= DefaultRaftTimeout {
			t.Errorf("the first grant took %v, want less than %v", time.Since(began), DefaultRaftTimeout)
		}
	})
}

func TestOperatorsTransferOutlastsPriorities(t *testing.T) {
	heavy(t)
	simulateInParallel(t, func(t *testing.T) {
		c := startWithPriorities(t, 1, 0, 0)
		c.wantLeads("n1", 5*testProbation)
		c.transfer("n2")
		const stay = chosenLeaderFactor * testProbation
		if c.leads("n1", stay/4) {
			t.Fatalf("the transfer was undone, want it to last %v", stay)
		}
		c.transfer("n2")
		until := time.Now().Add(stay)
		if c.leads("n1", stay-time.Second) {
			t.Fatalf("a transfer to the leader did not keep it for another %v", stay)
		}
		got := c.node("n3").Status().Nodes[0]
		if !strings.Contains(got.HandoverWithheld, "operator") || until.Sub(got.HandoverWithheldUntil).Abs() > time.Second {
			t.Errorf("withheld until %v because %q, want until %v because of the operator",
				got.HandoverWithheldUntil, got.HandoverWithheld, until)
		}
		c.wantLeads("n1", testProbation)
	})
}

func TestStoppingLeaderHandsOverToTheNextPriority(t *testing.T) {
	heavy(t)
	for want, priorities := range map[string][]int{"n2": {2, 1, 0}, "n3": {2, 0, 1}} {
		runSimulated(t, want, func(t *testing.T) {
			c := startWithPriorities(t, priorities...)
			c.wantLeads("n1", 5*testProbation)
			time.Sleep(4 * testProbation)
			c.terminate("n1")
			c.wantLeads(want, DefaultRaftTimeout)
		})
	}
}

// Without the doubling, it would lead about 25 times.
func TestNodeThatCrashesWheneverItLeadsGetsFewHandovers(t *testing.T) {
	heavy(t)
	simulateInParallel(t, func(t *testing.T) {
		c := startWithPriorities(t, 1, 0, 0)
		c.keepRenewing(c.node("n2"), time.Second)
		tenures := 0
		for end := time.Now().Add(40 * testProbation); c.leads("n1", time.Until(end)); tenures++ {
			c.process("n1").crash()
			<-c.process("n1").gone
			c.start("n1")
		}
		if tenures < 3 || tenures > 6 {
			t.Errorf("n1 led %d times, want 3 to 6", tenures)
		}
	})
}

// The target looks healthy, but crashes when it stores its candidacy, so no other node ever sees it lead.
func TestNodeThatCannotWinGetsFewHandovers(t *testing.T) {
	heavy(t)
	simulateInParallel(t, func(t *testing.T) {
		c := startWithPriorities(t, 1, 0, 0)
		c.displace("n1")
		c.waitReady(c.names...)
		c.slowDisk("n1", func() time.Duration {
			if calledFrom("(*Raft).electSelf") {
				return time.Second
			}
			return 0
		})
		c.keepRenewing(c.node("n2"), time.Second)
		attempts := 0
		for end := time.Now().Add(40 * testProbation); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
			if r := c.node("n1").raft.Load(); r != nil && r.State() == raft.Candidate {
				attempts++
				c.process("n1").crash()
				<-c.process("n1").gone
				c.start("n1")
			}
		}
		if attempts < 3 || attempts > 6 {
			t.Errorf("n1 campaigned %d times, want 3 to 6", attempts)
		}
	})
}

func TestUnfitNodeGetsNoHandover(t *testing.T) {
	heavy(t)
	faults := map[string]func(c *testCluster){
		"paused":    func(c *testCluster) { c.config("n1").Paused = func() bool { return true } },
		"slow disk": func(c *testCluster) { c.slowSyncs(80*time.Millisecond, "n1") },
		"broken link": func(c *testCluster) {
			other := c.follower().cfg.NodeID
			c.sim.link("n1", other, func(l *memnet.Link) { l.Cut = true })
		},
	}
	for name, spoil := range testkit.Cases(t, faults, "slow disk", "paused") {
		runSimulated(t, name, func(t *testing.T) {
			c := startWithPriorities(t, 1, 0, 0)
			c.terminate("n1")
			c.otherLeader("n1") // the cluster stays idle
			spoil(c)
			c.start("n1")
			c.waitReady("n1")
			if c.leads("n1", 10*testProbation) {
				t.Error("n1 leads, want no handover")
			}
			want := map[string]string{"paused": "it is paused", "slow disk": "its disk is slow", "broken link": "cannot reach"}
			if got := c.follower().Status().Nodes[0]; !strings.Contains(got.HandoverWithheld, want[name]) {
				t.Errorf("a follower says that the handover is withheld because %q, want %q", got.HandoverWithheld, want[name])
			}
		})
	}
}

func TestLeaderWithASlowDiskLosesItsPriority(t *testing.T) {
	heavy(t)
	simulateInParallel(t, func(t *testing.T) {
		c := startWithPriorities(t, 1, 0, 0)
		c.wantLeads("n1", 5*testProbation)
		c.slowSyncs(200*time.Millisecond, "n1")
		c.keepRenewing(c.node("n2"), 2*time.Second)
		time.Sleep(5 * testProbation)
		if c.leads("n1", 10*testProbation) {
			t.Fatal("n1 leads with a slow disk, want another leader")
		}
		c.slowSyncs(0, "n1")
		c.wantLeads("n1", 5*testProbation)
	})
}

func TestQuarantinedVoterDoesNotPreventAHandover(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c := startWithPriorities(t, 1, 0, 0)
		defer c.stopAll()
		c.wantLeads("n1", 5*testProbation)
		c.node("n3").divergence.quarantine("a test")
		c.eventually("n3 reports the others as unreachable", func() bool {
			return len(c.node("n3").unreachableVoters()) == 2
		})
		if err := c.node("n1").TransferLeadership(c.context()); err != nil {
			t.Fatal(err)
		}
		c.wantLeads("n2", testProbation)
		c.wantLeads("n1", 5*testProbation)
	})
}

func TestLeaderPriorityIsLimited(t *testing.T) {
	for _, priority := range []int{-1, MaxLeaderPriority + 1} {
		err := Config{NodeID: "n1", DataDir: "d", LeaderPriority: priority}.Validate()
		nodetest.WantError(t, err, "--leader-priority: must be from 0 to 1000")
	}
}

func TestTransferPrefersANodeThatIsNotPaused(t *testing.T) {
	for paused, want := range map[string]string{"n2": "n3", "n3": "n2"} {
		runSimulated(t, paused, func(t *testing.T) {
			c, _ := startWithPause(t, 3, paused)
			c.transfer("n1")
			time.Sleep(2 * time.Second) // until the polls show both as healthy
			c.transfer("")
			if c.leader().cfg.NodeID != want {
				t.Errorf("MoveLeader chose %s, want %s", c.leader().cfg.NodeID, want)
			}
		})
	}
}
