package lostquorum

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/highwater/highwater/cmd/highwater/internal/recovery"
	"github.com/highwater/highwater/lease"
)

// This file keeps a sequence's start value from being used by two recoveries, which would repeat values. The values of
// --sequence are stored as soon as a node has the new cluster's data, because from then on the user could finish the
// recovery by hand with them. A later recovery refuses the stored values.

// givenStart is the prefix of an entry in Record.Flags that holds a sequence's start value, as NAME=START. The start
// values have no JSON field of their own, because v0.18.0 rejects a stored Record with an unknown field as corrupt.
const givenStart = "given "

func (r Record) givenStarts() map[string]lease.Token {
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

// addStarts adds sequences' start values to the record. Each replaces an earlier value of the same sequence, so that the user can
// correct a mistake while the cluster is paused.
func (r *Record) addStarts(starts []recovery.Start) {
	for _, s := range starts {
		prefix := givenStart + s.Name + "="
		if earlier, found := r.givenStarts()[s.Name]; found {
			r.Flags = slices.DeleteFunc(r.Flags, func(flag string) bool { return flag == prefix+earlier.String() })
		}
		r.Flags = append(r.Flags, prefix+s.Value.String())
	}
}

// UsedStarts returns the sequences' start values that a later recovery must exceed, if the latest recovery's cluster may
// have run.
func (h *Lineage) UsedStarts() map[string]lease.Token {
	starts := h.Recovery.givenStarts()
	for name, start := range h.Starts {
		starts[name] = max(starts[name], start)
	}
	return starts
}

// newClusterMayHaveRun reports whether the cluster that the latest recovery made may have run. That is so if the
// recovery has started the cluster. It is also so if a node has an unknown cluster that is not paused, because someone
// may have finished an interrupted recovery by hand.
func (f *Facts) newClusterMayHaveRun() bool {
	isResumed := func(n *Node) bool {
		return n.Data.FoundCluster != "" && !slices.Contains(f.Lineage.Clusters, n.Data.FoundCluster) && !n.Data.Paused
	}
	return f.Lineage.Recovery.Phase >= Started || slices.ContainsFunc(f.Nodes, isResumed)
}

// noteStarts saves the sequences' start values in Lineage.Recovery, for a run that continues with a new cluster that an
// earlier run has made.
func (r *Run) noteStarts(ctx context.Context) error {
	f := r.Site.Facts()
	given, starts := f.Lineage.Recovery.givenStarts(), f.Starts
	if !slices.ContainsFunc(starts, func(s recovery.Start) bool { return given[s.Name] != s.Value }) {
		return nil
	}
	return Save(ctx, r.Site, func(record *Record) { record.addStarts(starts) })
}

// WhyStartsRepeat returns a refusal for each sequence whose start value an earlier recovery may have used. That happens if a
// command is repeated after the cluster which it made has been lost too.
func (f *Facts) WhyStartsRepeat() (all []string) {
	earlier, continues := f.Lineage.Starts, f.Continues()
	if !continues && f.newClusterMayHaveRun() {
		earlier = f.Lineage.UsedStarts()
	}
	for _, s := range f.Starts {
		isDone := continues && slices.Contains(f.Lineage.Recovery.Flags, flagOf(s))
		if !isDone {
			all = append(all, s.WhyItRepeats(earlier)...)
		}
	}
	return all
}
