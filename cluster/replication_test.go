package cluster

import (
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/highwater/highwater/cluster/internal/memnet"
	"github.com/highwater/highwater/lease"
)

// A follower stores an entry while the leader's own write is pending. That alone must commit nothing, and the
// replicas must agree whether the write then succeeds or is lost.
func TestEntryIsSentDuringTheLeadersWrite(t *testing.T) {
	t.Parallel()
	for name, result := range map[string]error{"written": nil, "lost": syscall.EIO} {
		runSimulated(t, name, func(t *testing.T) {
			var stalled atomic.Value // the node whose next write waits for results
			results := make(chan error)
			defer close(results)
			c := startCluster(t, 3, func(i int, config *Config) {
				steady(i, config)
				config.hooks.write = func() error {
					if !underMutex() && stalled.CompareAndSwap(config.NodeID, "") {
						return <-results
					}
					return nil
				}
			})
			leader := c.leader()
			c.released(leader, c.mustAcquire(leader, "a", time.Hour)) // without a live lease, no ticks follow
			last, id := leader.raft.Load().LastIndex(), leader.cfg.NodeID
			stalled.Store(id)
			request := withKey(acquire("a", "w", time.Hour), "k")
			response := make(chan error, 1)
			go func() {
				_, err := leader.Acquire(c.context(), request)
				response <- err
			}()
			c.eventually("a follower has the entry", func() bool {
				return slices.ContainsFunc(c.running(), func(n *Node) bool { return n.raft.Load().LastIndex() > last })
			})
			for _, n := range c.running() {
				if n.raft.Load().CommitIndex() > last || len(response) > 0 {
					t.Errorf("%s committed the entry before the leader stored it", n.cfg.NodeID)
				}
			}
			results <- result
			if err := <-response; result == nil && err != nil || result != nil && applied(err) != lease.AppliedUnknown {
				t.Errorf("acquire: %v", err)
			}
			c.kill(id)
			c.start(id)
			c.waitReady()
			granted, err := c.leader().Acquire(c.context(), request)
			if err != nil || result == nil && !granted.Replayed {
				t.Fatalf("retry: %+v, %v", granted, err)
			}
			for _, n := range c.running() {
				c.eventually("the replicas agree", func() bool { return n.machine.Info().LastToken == granted.Token })
			}
		})
	}
}

// Of five nodes, one is down. The leader is cut off from two others while a long transfer to the last is under way, and
// steps down within its term. The next election needs the vote of that last node.
func TestFormerLeaderSendsNoHeartbeats(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c := startCluster(t, 5, defaultTimeouts)
		l := c.leader()
		name, others := l.cfg.NodeID, c.others(l.cfg.NodeID)
		c.kill(others[3])
		c.sim.link(name, others[0], func(l *memnet.Link) { l.Rate = 140_000 })
		c.writeLargeEntries(l, 1)
		c.sim.isolate(name, others[1], others[2])
		began, term := time.Now(), l.leader.current().term
		if _, err := c.node(others[1]).awaitView(c.context(), func(v *leaderView) bool { return v.term > term }); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(began); took > 3*time.Second {
			t.Errorf("the election took %v", took)
		}
	})
}
