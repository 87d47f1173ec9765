package cluster

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/nodetest"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// returnToRestoredNodes lets n1 lead, and cuts it off without its noticing. A majority then elects a successor, which
// issues a token and a value. That majority is restored from earlier copies, and all of
// it but the last node starts. n1 can thus reach a quorum, and no other node can without it. cutOff runs as soon as n1
// is cut off.
func returnToRestoredNodes(t *testing.T, size int, compact bool, cutOff func(*testCluster)) (c *testCluster, token, value lease.Token) {
	c = startCluster(t, size, func(i int, c *Config) {
		productionDefaults(i, c)
		if i == 0 {
			c.RaftTimeout = absentTimeout
		}
	})
	testkit.Must(t, c.leader().MoveLeader(c.context(), "n1"))
	c.issue(c.node("n1"), 1)
	c.waitReady(c.names...)
	majority, away := c.names[size/2:], c.names[:size/2]
	restore := c.snapshotVolumes(majority...)
	if compact {
		c.issue(c.node("n1"), 5)
		testkit.Must(t, c.snapshotAndCompact(c.node("n1")))
	}
	for _, name := range away {
		c.net.isolate(name, majority...)
	}
	cutOff(c)
	token, value = c.issue(c.otherLeader("n1"), 20)
	restore()
	for _, name := range majority[:len(majority)-1] {
		c.start(name)
	}
	c.net.healAll()
	return c, token, value
}

func TestLeaderThatWasAwayServesNothingWithRestoredNodes(t *testing.T) {
	for _, size := range testkit.First(t, 2, []int{3, 5}) {
		for _, compact := range []bool{false, true} {
			runSimulated(t, fmt.Sprintf("nodes=%d snapshot=%t", size, compact), func(t *testing.T) {
				c, token, value := returnToRestoredNodes(t, size, compact, func(*testCluster) {})
				old, restored := c.node("n1"), c.node(c.names[size/2])
				last := restored.store.LastEntry()
				for name, request := range map[string]func(context.Context) error{
					"Acquire": func(ctx context.Context) error {
						_, err := old.Acquire(ctx, acquire("r", "late", time.Minute))
						return err
					},
					"Next": func(ctx context.Context) error {
						_, err := old.Next(ctx, lease.NextRequest{Name: "s", Count: 1})
						return err
					},
					"GetSequence": func(ctx context.Context) error {
						_, _, err := old.GetSequence(ctx, "s", false)
						return err
					},
				} {
					ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
					if request(ctx) == nil {
						t.Errorf("%s succeeded in the old term, want an error", name)
					}
					cancel()
				}
				if !old.established() {
					t.Fatal("n1 has noticed its absence, want it to lead until the requests have failed")
				}
				if got, trust := restored.store.LastEntry(), restored.trustGainedIn(); got != last || trust != 0 {
					t.Errorf("a restored node has entry %v and trust from term %d, want %v and none", got, trust, last)
				}
				c.eventually("n1 steps down", func() bool { return !old.established() })
				c.wantIssuedAbove(c.leader(), token, value)
				c.stopAll()
			})
		}
	}
}

// With five nodes, n2 has the request too, and its timer fires long before that of n1.
func TestRequestThatALeaderStoredWhileAwayRepeatsNothing(t *testing.T) {
	for _, size := range []int{3, 5} {
		for _, op := range []string{"Acquire", "Next"} {
			runSimulated(t, fmt.Sprintf("nodes=%d %s", size, op), func(t *testing.T) {
				request := func(ctx context.Context, n *Node) (lease.Token, error) {
					if op == "Next" {
						r, err := n.Next(ctx, lease.NextRequest{Name: "s", Count: 1, Key: lease.Key{Text: "late"}})
						return r.Last, err
					}
					l, err := n.Acquire(ctx, withKey(acquire("r", "late", time.Minute), "late"))
					return l.Token, err
				}
				retried := make(chan lease.Token, 1)
				c, token, value := returnToRestoredNodes(t, size, false, func(c *testCluster) {
					ctx, old := c.context(), c.node("n1")
					before := old.store.LastEntry()
					go func() {
						got, err := request(ctx, old)
						for err != nil && sleep(ctx, 100*time.Millisecond) {
							got, err = request(ctx, old)
						}
						retried <- got
					}()
					c.eventually("the request is stored", func() bool {
						return c.node(c.names[size/2-1]).store.LastEntry().Index > before.Index
					})
				})
				last := map[string]lease.Token{"Acquire": token, "Next": value}[op]
				if got := <-retried; got <= last {
					t.Errorf("a retry of %s got %d, want more than the successor's %d", op, got, last)
				}
				c.stopAll()
			})
		}
	}
}

func TestChangeOfTheMembersOutlivesTheDiscardedRequestBeforeIt(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c, _, _ := returnToRestoredNodes(t, 3, false, func(c *testCluster) {
			old := c.node("n1")
			r, before := old.raft.Load(), old.store.LastEntry().Index
			go old.Acquire(c.context(), acquire("r", "late", time.Hour))
			c.eventually("the request is stored", func() bool { return r.LastIndex() > before })
			r.RemoveServer(c.node("n3").serverID, 0, 0)
			c.eventually("the removal is stored", func() bool { return len(old.members()) == 2 })
		})
		c.eventually("n2 learns of the removal", func() bool { return len(c.node("n2").members()) == 2 })
		c.mustAcquire(c.leader(), "r", time.Minute)
		c.stopAll()
	})
}

// With its leader's vote, the node would win the term that it has forgotten.
func TestRestoredNodeGetsNoHandoverFromALeaderThatWasAway(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c, _, _ := returnToRestoredNodes(t, 3, false, func(*testCluster) {})
		old, restored := c.node("n1"), c.node("n2")
		old.transport.StepDown(c.context(), old.leader.current().term)
		c.eventually("n1 steps down", func() bool { return !old.established() })
		err := old.transport.TimeoutNow(restored.serverID, raft.ServerAddress(restored.network.Addr()),
			&raft.TimeoutNowRequest{ProtocolVersion: raft.ProtocolVersionMax}, &raft.TimeoutNowResponse{})
		nodetest.WantError(t, err, raft.ErrLeadershipLost.Error())
		c.stopAll()
	})
}

func TestRestartOfAFollowerCausesAnElectionOnlyIfTheQuorumNeedsIt(t *testing.T) {
	for _, size := range []int{2, 3, 5} {
		runSimulated(t, fmt.Sprint(size), func(t *testing.T) {
			c := startCluster(t, size, productionDefaults)
			token, _ := c.issue(c.leader(), 1)
			before := c.leader().Status()
			for _, name := range c.others(before.Leader) {
				c.process(name).crash()
				c.start(name)
				c.waitReady(c.names...)
			}
			next, _ := c.issue(c.leader(), 1)
			term, needed := c.leader().Status().Term, size == 2
			if elected, advanced := term > before.Term, next > token+1; elected != needed || advanced != needed {
				t.Errorf("term %d after %d, and token %d after %d, want a new term and floor: %t",
					term, before.Term, next, token, needed)
			}
		})
	}
}
