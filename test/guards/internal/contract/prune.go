package contract

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/testkit"
)

// The scenarios run in order, because each scenario leaves its marks to the next.
func pruneKeepsRejectionsAndLiveLeases(g *guard) {
	testkit.SkipIfShort(g.t, "takes over a second")
	g.createInvoices()
	earlier, f := NewPruner(g.t, g.Database), NewPruner(g.t, g.Database)
	run := func(name string, scenario func(Pruner)) {
		g.t.Run(name, func(t *testing.T) { scenario(Pruner{g.Database, f.Cluster, t}) })
	}
	run("another cluster's marks are refused", func(f Pruner) { otherClusters(f, Pruner{g.Database, earlier.Cluster, f.t}) })
	run("old tokens stay rejected and live leases work", oldAndLive)
	run("a prune stops when another moves the floor", overtaken)
	if !g.Embedded {
		run("marks in use are skipped", inUse)
		run("a prune waits for transactions as long as it is told", patient)
	}
	run("concurrent writers and prunes keep both promises", concurrent)
	run("exempt inserts and borrowed tokens are refused", func(f Pruner) {
		o := invoices
		o.AllowInsert = true
		g.install(o)
		f.WantRefusal(fence.Prune{}, "--allow-insert")
		f.MustPrune(fence.Prune{ReopenInserts: true})
		borrowed := f.Acquire("coordinator")[0]
		borrowed.Resource = "not/the/lease"
		f.Want(nil, borrowed)
		f.Finish("later")
		f.WantRefusal(fence.Prune{ReopenInserts: true, OnlyCluster: true}, `issued that token for "coordinator"`)
	})
	g.wantSound()
	g.failsAs(g.Admin, "DELETE FROM "+g.Schema+"high_water", tampering)
}

func otherClusters(f, earlier Pruner) {
	f.MustPrune(fence.Prune{})
	earlier.Finish("theirs")
	f.WantRefusal(fence.Prune{OnlyCluster: true}, "may have issued none")
	ours := f.Finish("ours")
	earlier.WantRefusal(fence.Prune{OnlyCluster: true}, "never issued")
	f.WantRefusal(fence.Prune{}, "from another cluster")
	f.MustPrune(fence.Prune{OnlyCluster: true})
	f.wantState(fmt.Sprint(1, ours.Number))
}

func oldAndLive(f Pruner) {
	predecessor := f.Finish("inherited")
	marked, inherited, unmarked := f.Acquire("marked"), f.Acquire("inherited"), f.Acquire("unmarked", `it's "é"\`)
	f.Want(nil, marked...)
	late, last, newest := f.Finish("order's/ü"), f.Finish("order's/ü"), f.Finish("newest")
	before := f.State()
	if r := f.MustPrune(fence.Prune{OlderThan: time.Hour}); r.Prunable != 0 {
		f.t.Errorf("recent marks: %+v, want none prunable", r)
	}
	want := f.MustPrune(fence.Prune{DryRun: true})
	f.wantState(before)
	want.Removed = 2
	if got := f.MustPrune(fence.Prune{}); got != want || got.Prunable != 2 || got.Live != 4 {
		f.t.Errorf("Prune returned %+v, want %+v with 2 prunable and 4 live", got, want)
	}
	f.wantState(fmt.Sprint(5, newest.Number))
	last.Holder, predecessor.Holder = "another", "another"
	for _, t := range []fence.Token{late, last, predecessor, {Resource: "unmarked", Number: 1}} {
		f.Want(fence.ErrFenced, t)
	}
	next := f.Finish(late.Resource)
	f.MustPrune(fence.Prune{}) // now the leases are below the old floor too
	for _, tokens := range [][]fence.Token{marked, inherited, unmarked} {
		f.Want(nil, tokens...)
		f.release(tokens[0])
	}
	f.MustPrune(fence.Prune{})
	f.wantState(fmt.Sprint(1, next.Number))
}

// pruneBatch is the number of marks that a prune removes in one statement.
const pruneBatch = 500

func floorMoved(err error) bool {
	return err != nil && strings.Contains(err.Error(), "another command has changed the minimum mark")
}

// overtaken leases a resource that the first prune is about to remove, and lets a second prune raise the minimum mark
// above the lease's token.
func overtaken(f Pruner) {
	const perLease = 16
	for i := range pruneBatch/perLease + 1 {
		var names []string
		for j := range perLease {
			names = append(names, fmt.Sprintf("bulk/%d/%d", i, j))
		}
		f.Finish(names[0], names[1:]...)
	}
	f.Finish("z")
	f.Finish("newest")
	var live []fence.Token
	r, err := f.Prune(f.t.Context(), fence.Prune{Cluster: f.Cluster, Progress: func(p fence.Pruned) {
		if p.Removed == pruneBatch && live == nil {
			live = f.Acquire("z")
			f.Finish("newest")
			f.MustPrune(fence.Prune{})
		}
	}})
	if !floorMoved(err) || r.Removed != pruneBatch {
		f.t.Fatalf("Prune returned %+v, %v; want one batch, then an error that the floor has moved", r, err)
	}
	f.Want(nil, live...)
}

func inUse(f Pruner) {
	f.Finish("open/1")
	open := f.Finish("open/2")
	f.Finish("open/3")
	f.Finish("newest")
	err := f.Hold(fence.WithToken(f.t.Context(), open), 0, func() {
		if r := f.MustPrune(fence.Prune{}); r.Prunable != 3 || r.Removed != 2 {
			f.t.Errorf("Prune returned %+v, want 2 of 3 removed", r)
		}
	})
	if err != nil {
		f.t.Error(err)
	}
}

func patient(f Pruner) {
	f.MustPrune(fence.Prune{})
	f.Finish("newer") // leaves one mark to remove
	open, pruned := f.Acquire("open"), make(chan fence.Pruned, 1)
	testkit.Must(f.t, f.Hold(fence.WithToken(f.t.Context(), open...), 0, func() {
		_, err := f.Prune(f.t.Context(), fence.Prune{Cluster: f.Cluster, LockTimeout: time.Millisecond})
		if !errors.Is(err, fence.ErrBusy) || !strings.Contains(hint.Of(err), "--lock-timeout") {
			f.t.Errorf("Prune returned %v with the hint %q, want ErrBusy and a hint at --lock-timeout", err, hint.Of(err))
		}
		go func() { pruned <- f.MustPrune(fence.Prune{LockTimeout: testkit.Patience}) }()
		g := guard{Database: f.Database, t: f.t}
		testkit.Until(f.t, "the prune to wait", func() bool { return len(pruned) > 0 || g.text(f.PruneHasWaited) == "1" })
	}))
	if got := <-pruned; got.Removed != 1 {
		f.t.Errorf("Prune returned %+v, want 1 removed", got)
	}
	f.release(open[0])
}

func concurrent(f Pruner) {
	// The writers continue until this many prunes have removed something.
	rounds := testkit.ByTier(f.t, 4, 4, 10)
	ctx, stop := context.WithTimeout(f.t.Context(), testkit.Patience)
	var writers, pruners sync.WaitGroup
	for w := range 3 {
		writers.Go(func() {
			for i := 0; ctx.Err() == nil && !f.t.Failed(); i++ {
				slow := f.Acquire(fmt.Sprintf("slow/%d/%d", w, i%5))[0]
				name := fmt.Sprintf("quick/%d/%d", w, i%5)
				late := f.Finish(name)
				f.Finish(name)
				f.Want(nil, slow)
				f.Want(fence.ErrFenced, late)
				f.release(slow)
			}
		})
	}
	for range 2 {
		pruners.Go(func() {
			for n := 0; n < rounds/2 && !f.t.Failed(); {
				r, err := f.Prune(ctx, fence.Prune{Cluster: f.Cluster})
				if err != nil && !floorMoved(err) && !errors.Is(err, fence.ErrBusy) {
					f.t.Error(err)
				}
				if r.Removed > 0 {
					n++
				}
			}
		})
	}
	pruners.Wait()
	stop()
	writers.Wait()
}
