package cluster

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/highwater/highwater/cluster/internal/nodetest"
	"github.com/highwater/highwater/cluster/internal/peer"
	"github.com/highwater/highwater/lease"
)

func TestNoNodeResumesUntilEachRefusedStartIsNamed(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c, resume := startWithPause(t, 3, "n1", "n2", "n3")
		c.node("n1").NoteRefusedStart("invoices")
		c.node("n1").NoteRefusedStart("credits")
		c.node("n2").NoteRefusedNext("orders")
		c.restartAll()
		c.waitReady(c.names...)
		got := c.node("n3").GetPause()
		if !slices.Equal(got.RefusedStarts, []string{"credits", "invoices"}) || !slices.Equal(got.UnknownSequences, []string{"orders"}) ||
			got.Listening < refusalCollectionTime/2 {
			t.Errorf("GetPause after a restart = %+v, want the names of the other nodes, and more time to listen", got)
		}
		finish := lease.FinishRequest{AtLeast: 1, Starts: map[string]lease.Token{"invoices": 2000}}
		if _, err := c.node("n3").FinishRecoveryWithStarts(c.context(), finish); err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{"credits", "invoices"} { // a frozen sequence without a value still needs its start
			nodetest.WantError(t, c.node("n3").CheckResume(), name)
			if _, _, err := c.node("n3").StartSequence(c.context(), lease.StartRequest{Name: name, Start: 2000}); err != nil {
				t.Fatal(err)
			}
		}
		if err := c.node("n3").CheckResume(); err != nil { // at once, although this node may not have applied the start
			t.Errorf("CheckResume once each is named: %v, want success", err)
		}
		time.Sleep(refusalCollectionTime)
		if got := c.node("n3").GetPause().Listening; got != 0 {
			t.Errorf("the node listens for another %v, want 0", got)
		}
		resume()
		c.eventually("n2 forgets the names", func() bool { return len(c.node("n2").refused.names.Load().Unknown) == 0 })
	})
}

func TestRefusedStartDoesNotKeepANodeOfAServingClusterPaused(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c, _ := startWithPause(t, 3, "n3")
		c.node("n3").NoteRefusedStart("invoices")
		c.eventually("n3 may resume", func() bool { return c.node("n3").CheckResume() == nil })
	})
}

func TestJoinedNodeKeepsItsRefusedStartsWhileTheClusterIsPaused(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c, _ := startWithPause(t, 1, "n1")
		c.prepareJoinThrough("n2", c.node("n1")).Paused = nil
		c.start("n2").NoteRefusedStart("before it is current")
		c.waitReady("n2")
		c.node("n2").NoteRefusedStart("invoices")
		for range 2 {
			time.Sleep(refusalCollectionTime)
			nodetest.WantError(t, c.node("n1").CheckResume(), "before it is current, invoices")
			c.kill("n2")
			c.start("n2")
			c.waitReady("n2")
		}
	})
}

func TestPauseNamesTheMembersThatCouldNotBeAsked(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c, _ := startWithPause(t, 3, "n1", "n2", "n3")
		if got := c.node("n1").GetPause().Unasked; got != nil {
			t.Errorf("Unasked = %v while all members run, want none", got)
		}
		c.kill("n3")
		if got := c.node("n1").GetPause().Unasked; !slices.Equal(got, []string{"n3"}) {
			t.Errorf("Unasked = %v, want n3", got)
		}
	})
}

func TestOverflowOfRefusedStartsKeepsEveryNodePaused(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c, resume := startWithPause(t, 3, "n1", "n2", "n3")
		start := func(name string) {
			if _, _, err := c.leader().StartSequence(c.context(), lease.StartRequest{Name: name, Start: 2000}); err != nil {
				t.Fatal(err)
			}
		}
		start("known")
		n1 := c.node("n1")
		if err := n1.catchUp(c.context()); err != nil {
			t.Fatal(err)
		}
		n1.refused.names.Store(peer.RefusedSequences{Starts: slices.Repeat([]string{"recorded"}, maxRefused)})
		n1.NoteRefusedStart("known")
		if got := n1.GetPause().Overflowed; got != nil {
			t.Errorf("Overflowed = %v after a start that cannot repeat values, want none", got)
		}
		n1.NoteRefusedStart("one too many")
		start("recorded")
		c.restartAll()
		c.waitReady(c.names...)
		for _, name := range c.names {
			nodetest.WantError(t, c.node(name).CheckResume(), "more sequences than could be recorded on n1")
		}
		if err := c.node("n2").GetPause().CheckStarts(); err != nil {
			t.Errorf("CheckStarts: %v, want only the overflow to remain", err)
		}
		resume()
		c.eventually("n1 forgets the overflow", func() bool { return !c.node("n1").refused.names.Load().Overflowed })
	})
}

func TestManyRefusedStartsFitInAHandshake(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c, _ := startWithPause(t, 3, "n1", "n2", "n3")
		names := c.node("n1").refused.names.Load()
		for i := range maxRefused {
			names.Starts = append(names.Starts, fmt.Sprintf("%0*d", lease.MaxName, i))
		}
		c.node("n1").refused.names.Store(names)
		c.node("n1").NoteRefusedStart("one too many")
		own, shared := c.node("n1").GetPause().RefusedStarts, c.node("n2").GetPause().RefusedStarts
		if len(own) != maxRefused || len(shared) != maxSharedNames/lease.MaxName {
			t.Errorf("n1 reports %d names and n2 %d, want %d and %d", len(own), len(shared), maxRefused, maxSharedNames/lease.MaxName)
		}
	})
}
