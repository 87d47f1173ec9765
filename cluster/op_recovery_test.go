package cluster

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/fsm"
	"github.com/highwater/highwater/lease"
)

func TestRecoveryIsFinishedOnceInEachPause(t *testing.T) {
	heavy(t)
	simulateInParallel(t, func(t *testing.T) {
		c := startCluster(t, 3, nil)
		held := c.mustAcquire(c.leader(), "held", time.Hour)
		start := func(value lease.Token) {
			t.Helper()
			if _, _, err := c.leader().StartSequence(c.context(), lease.StartRequest{Name: "s", Start: value}); err != nil {
				t.Fatal(err)
			}
		}
		finish := func(node string, floor lease.Token, wantFrozen bool) {
			t.Helper()
			n := c.node(node)
			if got, err := n.FinishRecovery(c.context(), lease.FloorRequest{AtLeast: floor}); err != nil || got.Floor < floor {
				t.Fatalf("FinishRecovery(%d) on %s = %+v, %v; want that floor", floor, node, got, err)
			}
			if got, _, err := n.GetSequence(c.context(), "s", false); err != nil || got.Frozen != wantFrozen {
				t.Fatalf("GetSequence after FinishRecovery(%d) on %s = %+v, %v; want frozen %t", floor, node, got, err, wantFrozen)
			}
		}
		wantRefused := func(reason string) {
			t.Helper()
			_, err := c.node("n1").FinishRecovery(c.context(), lease.FloorRequest{AtLeast: 1})
			if !errors.Is(err, &lease.Error{Code: lease.CodeRefused}) || !strings.Contains(err.Error(), reason) {
				t.Fatalf("FinishRecovery: %v, want a refusal with %q", err, reason)
			}
		}
		pause := func(node string) {
			c.config(node).Paused = func() bool { return true }
			c.restartAll()
			c.waitReady(c.names...)
		}
		start(7)
		wantRefused("n1 is not paused, n2 is not paused, n3 is not paused")
		pause("n2")
		wantRefused("n1 is not paused, n3 is not paused")
		pause("n3")

		now, err := c.node("n1").GetRecovery(c.context())
		if err != nil || now.Finished || now.Leases != 1 || now.BlockedMS < 3_500_000 {
			t.Fatalf("GetRecovery = %+v, %v; want an unfinished recovery with one lease of an hour", now, err)
		}
		floor := now.LastToken + 1000
		finish("n1", floor, true)
		_, err = c.leader().Renew(c.context(), lease.RenewRequest{Resource: "held", Token: held.Token})
		if !errors.Is(err, lease.ErrLeaseLost) {
			t.Errorf("Renew after the recovery: %v, want lease-lost", err)
		}
		if l, _, err := c.follower().GetLease(c.context(), "held", false); err != nil || l.Token != held.Token || !l.Restored {
			t.Errorf("GetLease after the recovery = %+v, %v; want the restored lease", l, err)
		}
		start(20)
		for _, node := range c.names {
			finish(node, floor, false)
		}
		finish("n2", floor+1, true)
		start(30)

		pause("n3") // the disks may have been restored during this restart
		finish("n1", floor, true)
		c.kill("n3")
		c.waitReady("n1", "n2")
		c.eventually("there is a leader", func() bool { _, err := c.node("n1").GetFloor(c.context()); return err == nil })
		wantRefused("n1 is not paused, n3 does not respond")
		c.start("n3")
	})
}

func TestNonvoterReportsTheRecoveryOfALoneSurvivor(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c, _ := startWithPause(t, 1, "n1")
		c.prepareJoinThrough("n2", c.node("n1")).Paused = nil
		c.start("n2")
		c.waitReady("n2")
		_, err := c.node("n2").GetRecovery(c.context())
		if voters := c.node("n2").members().Voters(); err != nil || len(voters) != 1 {
			t.Errorf("GetRecovery on n2: %v with the voters %v, want success while only n1 votes", err, voters)
		}
	})
}

func TestEveryNodeReportsHowASequenceStarted(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c := startCluster(t, 3, nil)
		leader := c.leader()
		for _, name := range c.names {
			want := func(start lease.SequenceStart) {
				t.Helper()
				one, _, err := c.node(name).GetSequence(c.context(), name, false)
				all, _, _, listErr := c.node(name).ListSequences(c.context(), lease.Page{Prefix: name, Limit: 1}, false)
				if err := errors.Join(err, listErr); err != nil || one.Start != start || all[0] != one {
					t.Errorf("%s reads %+v and lists %+v, %v; want the start %s", name, one, all, err, start)
				}
			}
			taken, err := leader.Next(c.context(), lease.NextRequest{Name: name, Count: 1})
			if err != nil {
				t.Fatal(err)
			}
			want(lease.StartAutomatic)
			_, deleteErr := leader.DeleteSequence(c.context(), lease.DeleteSequenceRequest{Name: name})
			_, _, err = leader.StartSequence(c.context(), lease.StartRequest{Name: name, Start: taken.Last + 1})
			if err := errors.Join(deleteErr, err); err != nil {
				t.Fatal(err)
			}
			want(lease.StartExplicit)
		}
	})
}

func TestFinishingEntryRulesOutLowerStarts(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c, _ := startWithPause(t, 1, "n1")
		n := c.leader()
		start := func(name string, value lease.Token) error {
			_, _, err := n.StartSequence(c.context(), lease.StartRequest{Name: name, Start: value})
			return err
		}
		r := lease.FinishRequest{AtLeast: 1, Starts: map[string]lease.Token{"known": 50, "unknown": 50}}
		for i := range fsm.Chunk/lease.MaxName + 2 { // more than one chunk
			r.Starts[fmt.Sprintf("%0*d", lease.MaxName, i)] = 50
		}
		if err := start("known", 1); err != nil {
			t.Fatal(err)
		}
		if _, err := n.FinishRecoveryWithStarts(c.context(), r); err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{"known", "unknown", fmt.Sprintf("%0*d", lease.MaxName, 0)} {
			if low, exact := start(name, 49), start(name, 50); !errors.Is(low, lease.ErrBadRequest) || exact != nil {
				t.Errorf("starting %.10s at 49 and 50: %v and %v; want a bad-request and success", name, low, exact)
			}
		}
	})
}
