package apply

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/highwater/highwater/cmd/highwater/internal/recovery"
	"github.com/highwater/highwater/lease"
)

// Once a node has the new cluster's data, the user can finish the recovery by hand, with the starts that the command was
// given. So the record keeps those starts, and a later recovery refuses them.

// givenStart begins such a start, as NAME=START, in recoveryRecord.Flags. v0.18.0 would call a record with a new field corrupt.
const givenStart = "given "

func (r recoveryRecord) givenStarts() map[string]lease.Token {
	starts := map[string]lease.Token{}
	for _, flag := range r.Flags {
		if text, found := strings.CutPrefix(flag, givenStart); found {
			name, value, _ := strings.CutLast(text, "=")
			start, _ := strconv.ParseInt(value, 10, 64)
			starts[name] = lease.Token(start)
		}
	}
	return starts
}

// give replaces an earlier start of the same sequence, so that the user can correct a mistake while the cluster is paused.
func (r *recoveryRecord) give(starts []recovery.Start) {
	for _, s := range starts {
		prefix := givenStart + s.Name + "="
		if earlier, found := r.givenStarts()[s.Name]; found {
			r.Flags = slices.DeleteFunc(r.Flags, func(flag string) bool { return flag == prefix+earlier.String() })
		}
		r.Flags = append(r.Flags, prefix+s.Value.String())
	}
}

// usedStarts returns the starts that a later recovery must exceed, if the latest recovery's cluster may have run.
func (h *lineage) usedStarts() map[string]lease.Token {
	starts := h.Recovery.givenStarts()
	for name, start := range h.Starts {
		starts[name] = max(starts[name], start)
	}
	return starts
}

// newClusterMayHaveRun also covers a run that was interrupted after it had rewritten a node's data, which someone has then
// started and resumed by hand.
func (f *facts) newClusterMayHaveRun() bool {
	isResumed := func(m *machine) bool {
		return m.data.FoundCluster != "" && !slices.Contains(f.lineage.Clusters, m.data.FoundCluster) && !m.data.Paused
	}
	return f.lineage.Recovery.Started || slices.ContainsFunc(f.machines, isResumed)
}

// noteStarts records the starts of a run that continues with a new cluster.
func (r *Run) noteStarts(ctx context.Context) error {
	given, starts := r.facts.lineage.Recovery.givenStarts(), r.facts.Recovery.Starts
	if !slices.ContainsFunc(starts, func(s recovery.Start) bool { return given[s.Name] != s.Value }) {
		return nil
	}
	return r.saveRecovery(ctx, func(record *recoveryRecord) { record.give(starts) })
}

// whyStartsRepeat refuses a command that is repeated after the cluster which it made has been lost too.
func (f *facts) whyStartsRepeat(continues bool) (all []string) {
	earlier := f.lineage.Starts
	if !continues && f.newClusterMayHaveRun() {
		earlier = f.lineage.usedStarts()
	}
	for _, s := range f.Recovery.Starts {
		isDone := continues && slices.Contains(f.lineage.Recovery.Flags, flagOf(s))
		if !isDone {
			all = append(all, s.WhyItRepeats(earlier)...)
		}
	}
	return all
}
