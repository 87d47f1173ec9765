package conform

import (
	"context"
	"errors"
	"fmt"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/lease"
)

// Pruner is a Target whose marks can be pruned.
type Pruner interface {
	// RehearsePruning prunes and then presents tokens, in a transaction that it rolls back, because the new minimum
	// mark would apply to the user's resources too. It returns the guard's response to each token, up to the first
	// rejection. The error matches errors.ErrUnsupported if this guard cannot be pruned.
	RehearsePruning(ctx context.Context, p Pruning) ([]error, error)
}

// Pruning is the input of [Pruner.RehearsePruning]: the prune to simulate, and the tokens to present after it.
type Pruning struct {
	Floor lease.Token // the new minimum mark
	// Keep names the resources that have a live lease with a token below Floor, and so need a mark. Remove names the
	// resources whose marks are to be deleted.
	Keep, Remove []string
	Present      []fence.Token
}

// pruning expects a pruned guard to admit every live lease, and no late write.
func (r *run) pruning() {
	t, ok := r.target.(Pruner)
	if !ok {
		return
	}
	marked, unmarked := r.acquire(r.Resource+"/kept", "A"), r.acquire(r.Resource+"/unmarked", "A")
	late, last := r.acquire(r.Resource+"/pruned", "A"), r.acquire(r.Resource+"/pruned", "B")
	earlier, next := r.acquire(r.Resource+"/reused", "A"), r.acquire(r.Resource+"/reused", "B")
	if err := errors.Join(r.seal(marked), r.seal(last), r.seal(earlier)); err != nil {
		r.recordNotAccepted(casePruning, "holders seal before a prune", err)
		return
	}
	p := Pruning{
		Floor: lease.Token(earlier.Number + 1),
		Keep:  []string{marked.Resource, unmarked.Resource}, Remove: []string{last.Resource, earlier.Resource},
		Present: []fence.Token{marked, unmarked, next, late},
	}
	verdicts, err := t.RehearsePruning(r.ctx, p)
	if errors.Is(err, errors.ErrUnsupported) || errors.Is(err, fence.ErrBusy) {
		r.skip(fmt.Sprintf("pruning (%d): %v", casePruning, err))
	} else if err != nil {
		r.recordNotAccepted(casePruning, "marks are pruned", err)
	}
	who := []string{"an old lease with a mark", "an old lease without one", "a new holder", "a late holder"}
	for i, err := range verdicts {
		result := Result{Case: casePruning, What: withTokens("after a prune, "+who[i]+" claims", p.Present[i]),
			Expected: "accepted", Seen: verdict(err), OK: err == nil}
		if p.Present[i] == late {
			result.Expected, result.OK = "rejected", errors.Is(err, fence.ErrFenced)
		}
		r.record(result)
	}
}
