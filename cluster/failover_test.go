package cluster

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/cluster/internal/memnet"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// These tests run in simulated time, so their durations do not depend on the machine.

// failoverCluster is a cluster under load, in which a proxy can be put in front of the leader.
type failoverCluster struct {
	*testCluster
	old       *Node // the first leader
	term      uint64
	followers []string
	// proxied holds the followers whose connections to the old leader are closed instead of refused.
	proxied sync.Map
	// proxyDown makes that happen even while the old leader listens.
	proxyDown atomic.Bool
}

func startFailoverCluster(t *testing.T, nodes int) *failoverCluster {
	f := &failoverCluster{}
	f.testCluster = startCluster(t, nodes, func(_ int, c *Config) {
		c.RaftTimeout = DefaultRaftTimeout
		dial, name := c.Dial, c.NodeID
		c.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			conn, err := dial(ctx, addr)
			if target, _ := f.proxied.Load(name); target != addr || err == nil && !f.proxyDown.Load() {
				return conn, err
			}
			if err == nil {
				conn.Close()
			}
			return nil, io.EOF
		}
	})
	f.old = f.leader()
	f.term, f.followers = f.old.raft.Load().CurrentTerm(), f.others(f.old.cfg.NodeID)
	ctx, cancel := context.WithTimeout(t.Context(), DefaultRaftTimeout) // until after the fault
	var load sync.WaitGroup
	t.Cleanup(func() { cancel(); load.Wait() })
	for _, name := range f.followers {
		n := f.node(name)
		f.mustAcquire(n, name, time.Minute) // establishes the forwarding connection
		load.Go(func() {
			for sleep(ctx, rand.N(20*time.Millisecond)) {
				_, _ = n.Next(ctx, lease.NextRequest{Name: "load", Count: 1})
			}
		})
	}
	time.Sleep(rand.N(100 * time.Millisecond))
	return f
}

func (f *failoverCluster) proxy(followers ...string) {
	for _, name := range followers {
		f.proxied.Store(name, f.old.cfg.ClusterAdvertise)
	}
}

func (f *failoverCluster) reset(followers ...string) {
	for _, name := range followers {
		f.net.sever(name, f.old.cfg.NodeID)
	}
}

// outage applies a fault to the leader's process, and returns how long it takes until an acquire succeeds.
func (f *failoverCluster) outage(fault func(*process)) time.Duration {
	began := time.Now()
	fault(f.process(f.old.cfg.NodeID))
	n := f.node(f.followers[0])
	if _, err := n.awaitView(f.context(), func(l *leaderView) bool { return l.term > f.term }); err != nil {
		f.Fatal(err)
	}
	f.mustAcquire(n, "after", time.Minute)
	return time.Since(began)
}

// expectElections waits for any timer to fire, and then checks how far the term has advanced.
func (f *failoverCluster) expectElections(want uint64) {
	f.Helper()
	time.Sleep(3 * DefaultRaftTimeout)
	if got := f.leader().raft.Load().CurrentTerm() - f.term; got != want {
		f.Errorf("%d elections, want %d", got, want)
	}
}

func TestCrashedLeaderIsReplacedInOneEarlyElection(t *testing.T) {
	t.Parallel()
	for _, nodes := range testkit.First(t, 2, []int{3, 4, 5, 7}) {
		for _, write := range testkit.First(t, 2, []time.Duration{5 * time.Millisecond, 1, time.Millisecond}) {
			runSimulated(t, fmt.Sprint(nodes, " nodes, writes of ", write), func(t *testing.T) {
				f := startFailoverCluster(t, nodes)
				for _, name := range f.names { // so that the logs differ
					f.slowDisk(name, func() time.Duration { return rand.N(write) })
				}
				time.Sleep(100 * time.Millisecond)
				if took := f.outage((*process).crash); took > 100*time.Millisecond {
					t.Errorf("the failover took %v, want at most 100ms", took)
				}
				f.expectElections(1)
			})
		}
	}
}

func TestQuorumSufficesForAnEarlyElection(t *testing.T) {
	heavy(t)
	t.Parallel()
	faults := map[string]func(f *failoverCluster, name string){
		"crashed":        func(f *failoverCluster, name string) { f.process(name).crash() },
		"powered off":    func(f *failoverCluster, name string) { f.process(name).powerOff() },
		"behind a proxy": func(f *failoverCluster, name string) { f.proxy(name) },
	}
	for what, fault := range testkit.Cases(t, faults, "powered off") {
		for _, i := range []int{0, 3} { // the best and the worst candidate, if the logs are equal
			runSimulated(t, fmt.Sprint("follower ", i, " ", what), func(t *testing.T) {
				f := startFailoverCluster(t, 5)
				fault(f, f.followers[i])
				f.followers = f.followers[1:]
				if took := f.outage((*process).crash); took > 100*time.Millisecond {
					t.Errorf("the failover took %v, want at most 100ms", took)
				}
				f.expectElections(1)
			})
		}
	}
}

func TestRestartedLeaderCountsAsGone(t *testing.T) {
	simulateInParallel(t, testRestartedLeaderCountsAsGone)
}

func testRestartedLeaderCountsAsGone(t *testing.T) {
	f := startFailoverCluster(t, 3)
	f.proxy(f.followers...)
	took := f.outage(func(p *process) {
		p.crash()
		f.start(p.name)
	})
	if took > 100*time.Millisecond {
		t.Errorf("the failover took %v, want at most 100ms", took)
	}
	f.expectElections(1)
}

func TestLiveLeaderIsNotReplaced(t *testing.T) {
	t.Parallel()
	firewall := func(f *failoverCluster, followers ...string) {
		for _, name := range followers {
			f.sim.link(name, f.old.cfg.NodeID, func(l *memnet.Link) { l.Reject = true })
		}
		f.reset(followers...)
	}
	faults := map[string]func(*failoverCluster){
		"connections reset": func(f *failoverCluster) {
			for range 20 {
				f.reset(f.followers...)
				time.Sleep(50*time.Millisecond + rand.N(100*time.Millisecond))
			}
		},
		"first followers behind a firewall": func(f *failoverCluster) { firewall(f, f.followers[:len(f.names)/2]...) },
		"last followers behind a firewall":  func(f *failoverCluster) { firewall(f, f.followers[len(f.names)/2:]...) },
		"firewall in both directions": func(f *failoverCluster) {
			f.sim.link(f.old.cfg.NodeID, f.followers[0], func(l *memnet.Link) { l.Reject = true })
			firewall(f, f.followers[0])
		},
		"firewall for one follower after another": func(f *failoverCluster) {
			for i := range f.followers {
				firewall(f, f.followers[len(f.followers)-1-i])
				time.Sleep(DefaultRaftTimeout / 3)
			}
		},
		"proxy restarted": func(f *failoverCluster) { // it closes only the connections that lead through it
			for _, name := range f.followers {
				f.sim.link(name, f.old.cfg.NodeID, func(l *memnet.Link) { l.Reject = true })
			}
			for _, name := range f.followers {
				n := f.node(name)
				n.forwardClient.connect(n.leader.current()).close()
			}
		},
		"proxy down": func(f *failoverCluster) {
			f.proxy(f.followers...)
			f.proxyDown.Store(true)
			f.reset(f.followers...)
			time.Sleep(time.Second)
			f.proxyDown.Store(false)
		},
	}
	for what, fault := range testkit.Cases(t, faults, "firewall for one follower after another", "connections reset", "proxy down") {
		for _, nodes := range testkit.First(t, 1, []int{3, 5}) {
			runSimulated(t, fmt.Sprint(what, ", ", nodes, " nodes"), func(t *testing.T) {
				f := startFailoverCluster(t, nodes)
				fault(f)
				time.Sleep(time.Second)
				f.net.healAll()
				f.expectElections(0)
			})
		}
	}
}

func TestFailoverWithoutEvidenceKeepsTheTimeout(t *testing.T) {
	t.Parallel()
	for what, fault := range map[string]func(*process){
		"pause": (*process).pause, "power off": (*process).powerOff, "crash behind a proxy": (*process).crash,
	} {
		runSimulated(t, what, func(t *testing.T) {
			f := startFailoverCluster(t, 3)
			f.proxy(f.followers...)
			p := f.process(f.old.cfg.NodeID)
			defer p.resume()
			// The last heartbeat came up to a fifth of the timeout before the fault.
			if took := f.outage(fault); took < DefaultRaftTimeout*4/5 {
				t.Errorf("the failover took %v, want about %v", took, DefaultRaftTimeout)
			}
		})
	}
}
