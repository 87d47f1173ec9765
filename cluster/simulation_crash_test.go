package cluster

import (
	"context"
	"testing"
	"time"

	"github.com/highwater/highwater/lease"
)

func TestAcknowledgedLeasesSurviveACrashAtAnyWrite(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, 1, func(_ int, c *Config) { c.hooks.segmentBytes = 512 })
		var granted []lease.Lease
		for write := 1; write <= 12; write++ {
			n, p := c.leader(), c.process("n1")
			c.crashAtWrite("n1", write)
			for p.alive() {
				l, err := n.Acquire(c.context(), acquire(time.Now().Format(time.StampNano), "h", time.Hour))
				if err == nil && p.alive() {
					granted = append(granted, l)
				}
				time.Sleep(time.Millisecond)
			}
			<-p.gone
			c.start("n1")
		}
		if len(granted) < 12 {
			t.Fatalf("only %d grants", len(granted))
		}
		for _, want := range granted {
			if got, _, err := c.leader().GetLease(c.context(), want.Resource, false); got.Token != want.Token {
				t.Errorf("%s has token %d, %v; want %d", want.Resource, got.Token, err, want.Token)
			}
		}
	})
}

func TestSlowDisksDelayACommitByOneWrite(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		const write = 400 * time.Millisecond
		c := startCluster(t, 3, nil)
		c.mustAcquire(c.leader(), "first", time.Minute)
		time.Sleep(time.Second + 250*time.Millisecond) // between two ticks
		for _, name := range c.names {
			c.slowDisk(name, func() time.Duration { return write })
		}
		began := time.Now()
		c.mustAcquire(c.leader(), "second", time.Minute)
		if took := time.Since(began); took < write || took >= 2*write {
			t.Errorf("the acquire took %v", took)
		}
		for _, name := range c.names {
			c.slowDisk(name, nil)
		}
	})
}

func TestStoppedLeaderIsReplacedAndReturns(t *testing.T) {
	t.Parallel()
	restart := func(p *process) { p.cluster.start(p.name) }
	for name, fault := range map[string]struct{ stop, repair func(*process) }{
		"pause":     {(*process).pause, (*process).resume},
		"crash":     {(*process).crash, restart},
		"power off": {(*process).powerOff, restart},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				c := startCluster(t, 3, nil)
				old, other := c.leader(), c.follower()
				p := c.process(old.cfg.NodeID)
				fault.stop(p)
				replaced := func(l *leaderView) bool { return l.node != p.name }
				if _, err := other.awaitView(c.context(), replaced); err != nil {
					t.Fatal(err)
				}
				want := c.mustAcquire(other, "r", time.Minute)
				fault.repair(p)
				if got, _, err := c.node(p.name).GetLease(context.Background(), "r", false); got.Token != want.Token {
					t.Errorf("got token %d, %v; want %d", got.Token, err, want.Token)
				}
			})
		})
	}
}

// Raft stores its term while it starts. simulate fails if the transport's goroutines remain.
func TestCrashWhileRaftStartsLeavesNoGoroutine(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, 1, nil)
		c.kill("n1")
		c.crashAtWrite("n1", 1)
		if _, err := c.open("n1"); err != nil && err != errCrashed {
			t.Fatal(err)
		}
		<-c.process("n1").gone
		c.start("n1")
		c.waitReady("n1")
	})
}
