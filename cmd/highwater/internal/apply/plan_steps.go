package apply

import (
	"cmp"
	"slices"

	"github.com/highwater/highwater/cmd/highwater/internal/lostquorum"
)

// action is the kind of a step. A run takes its steps in the order of these constants.
type action int

const (
	// actUpdate writes the changes to the cluster's configuration directory. Every plan begins with it.
	actUpdate action = iota
	// actCopy copies changed files to a machine, and updates the machine's record of them. All such steps run
	// concurrently.
	actCopy
	// actEnable enables the service of a node that runs, but would not start after a reboot.
	actEnable
	// actEvict removes a member that is down, before any node is started. That frees its ID for a replacement, and
	// keeps it from counting toward the quorum.
	actEvict
	// actStart starts a stopped member, or one of the empty nodes that form a new cluster. These steps run
	// concurrently, because no node serves without a quorum.
	actStart
	// actJoin starts an empty node, which joins the cluster.
	actJoin
	// actRemove removes a member after the run has started its nodes. It is for a healthy member, or for any member if
	// the cluster needs those nodes to regain its quorum.
	actRemove
	actRestart
)

// step is one action on one node.
type step struct {
	action   action
	*machine // nil for actUpdate
	// names are the files that an actCopy step copies. If there are none, the step only updates the machine's record of
	// its files' checksums.
	names []string
	// replaced means that this removal is part of --replace. A new node will run on the same machine, so the service is
	// not stopped or disabled.
	replaced bool
	// reasons say why the node is restarted.
	reasons []string
}

// plan lists the steps that a run of apply will take. If refusals, the reasons not to run, is not empty, the run takes
// no steps.
type plan struct {
	refusals []string
	// checksFailed means that the plan is refused because the new files have failed their check on the machines.
	checksFailed bool
	// steps are printed and carried out in this order, except that the restarts are reordered if the leader changes.
	steps []step

	// recovery is nil for an ordinary run.
	recovery *lostquorum.Plan
	// forms means that the nodes of actStart form a new cluster.
	forms bool
	// revoked has the identifiers of the revoked API keys. The run writes them into the record that apply keeps on each
	// machine.
	revoked []string
	// undone has a message for each problem that this plan cannot solve, and that keeps the machines from matching the
	// cluster's configuration directory.
	undone []string
	notes  []string
}

// add puts a step after the others with its action.
func (p *plan) add(s step) {
	p.steps = append(p.steps, s)
	slices.SortStableFunc(p.steps, func(a, b step) int { return cmp.Compare(a.action, b.action) })
}

// with returns the steps whose action is a. The result shares its elements with p.steps.
func (p *plan) with(a action) []step {
	byAction := func(s step, a action) int { return cmp.Compare(s.action, a) }
	from, _ := slices.BinarySearchFunc(p.steps, a, byAction)
	to, _ := slices.BinarySearchFunc(p.steps, a+1, byAction)
	return p.steps[from:to]
}

// has reports whether a node has a step with one of the actions.
func (p *plan) has(id string, actions ...action) bool {
	return slices.ContainsFunc(p.steps, func(s step) bool { return slices.Contains(actions, s.action) && s.id == id })
}

// drop deletes the steps for which unwanted returns true. It calls unwanted once for each step, in order.
func (p *plan) drop(unwanted func(step) bool) {
	var kept []step
	for _, s := range p.steps {
		if !unwanted(s) {
			kept = append(kept, s)
		}
	}
	p.steps = kept
}

func machinesOf(steps []step) (machines []*machine) {
	for _, s := range steps {
		machines = append(machines, s.machine)
	}
	return machines
}
