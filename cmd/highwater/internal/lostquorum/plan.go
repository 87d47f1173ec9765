package lostquorum

import (
	"errors"
	"slices"
	"strings"
)

// Plan is the part of a recovery's plan that is the same on machines and on Kubernetes.
type Plan struct {
	// Source is where a new cluster gets its state, or "" if the run continues with a cluster that has been started.
	Source Source
	// Cleared are the IDs of the nodes that the recovery stops. Their data is set aside, except on the node whose state
	// the new cluster continues from.
	Cleared []string
}

// Begins reports whether the plan creates a new cluster, instead of continuing with the cluster that an earlier run of
// the recovery has started.
func (p *Plan) Begins() bool { return p.Source != "" }

// Plan returns the recovery's plan, and any reasons to refuse it. The caller must have checked that the cluster is down, and
// that every node is usable or lost.
func (f *Facts) Plan() (_ *Plan, refused []string) {
	if f.Continues() {
		return &Plan{Cleared: IDsOf(f.Where(f.hasOldData))}, slices.Concat(f.whyNotContinue(), f.WhyStartsRepeat())
	}
	refused = slices.Concat(f.whyNotFromSource(), f.whyNotBegin(), f.WhyStartsRepeat())
	return &Plan{Source: f.Source(), Cleared: IDsOf(usable(f.Nodes))}, refused
}

// Warnings returns the plan's warnings.
func (f *Facts) Warnings() []string {
	if f.Continues() && f.Lineage.Recovery.Phase == Finished {
		return []string{"an earlier run has finished the recovery, and that cluster works, so nothing is recovered or restored again"}
	}
	return nil
}

// Refusal returns the error of a command that refuses to run for the given reasons. The error says that nothing was
// changed.
func Refusal(reasons []string) error {
	return errors.New("refused, and nothing was changed:\n  " + strings.Join(reasons, "\n  "))
}
