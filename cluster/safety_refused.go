package cluster

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/cluster/internal/peer"
	"github.com/highwater/highwater/cluster/internal/storage"
	"github.com/highwater/highwater/cluster/internal/task"
	"github.com/highwater/highwater/fsm"
	"github.com/highwater/highwater/lease"
)

const (
	// maxRefused bounds each list of names that a node stores.
	maxRefused = 1000
	// maxSharedNames bounds each list in a handshake, in bytes. The other names follow once those are dealt with.
	maxSharedNames = 8 << 10
	// listenTime is how long applications get to retry their requests, before the names count as complete.
	listenTime = 10 * time.Second
)

// refusedSequences remembers the sequences that applications have asked for during a pause. The recovered state may lack
// one, and an application's own start would then repeat its values.
type refusedSequences struct {
	node   *viewLayer
	names  task.Value[peer.RefusedSequences] // as on disk
	saving task.Lock
	added  task.Signal
	since  task.Value[time.Time] // when applications could first reach the node
}

// noteStart records a start that the pause has refused.
func (r *refusedSequences) noteStart(name string) {
	if r.add(name, r.mayRepeat, func(names *peer.RefusedSequences) *[]string { return &names.Starts }) {
		r.node.logger.Warn("refused to start a sequence during the pause", "sequence", name,
			"hint", "give it to highwater finish-recovery --sequence")
	}
}

// noteNext records a request for values that the pause has refused.
func (r *refusedSequences) noteNext(name string) {
	if r.isUnknown(name) {
		r.add(name, r.isUnknown, func(names *peer.RefusedSequences) *[]string { return &names.Unknown })
	}
}

// add stores a name in one of the lists, and reports whether it is new. A full list drops the names that no longer matter.
func (r *refusedSequences) add(name string, matters func(string) bool, list func(*peer.RefusedSequences) *[]string) bool {
	if names := r.names.Load(); slices.Contains(*list(&names), name) || !r.saving.Acquire(r.node.ctx) {
		return false
	}
	defer r.saving.Unlock()
	names := r.names.Load()
	kept := *list(&names)
	if len(kept) == maxRefused {
		kept = those(kept, matters)
	}
	if len(kept) == maxRefused || slices.Contains(kept, name) {
		return false
	}
	*list(&names) = append(slices.Clip(kept), strings.Clone(name))
	r.save(names)
	r.added.Notify()
	return true
}

func (r *refusedSequences) save(names peer.RefusedSequences) {
	r.names.Store(names)
	_ = r.node.store.SaveNote(storage.NoteRefusedSequences, names) // a failed write stops the node
}

func those(names []string, keep func(string) bool) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !keep(name) })
}

func (r *refusedSequences) isUnknown(name string) bool {
	return r.node.machine.Query(fsm.GetSequence{Name: name}).Err != nil
}

// mayRepeat reports whether the state would accept a start of a sequence, without knowing any of its values.
func (r *refusedSequences) mayRepeat(name string) bool {
	found := r.node.machine.Query(fsm.GetSequence{Name: name})
	return found.Err != nil || found.Sequences[0].Frozen && !found.Sequences[0].Issued
}

// unresolved returns the names that the operator has not dealt with, by this node's state.
func (r *refusedSequences) unresolved(names peer.RefusedSequences) peer.RefusedSequences {
	return peer.RefusedSequences{Starts: those(names.Starts, r.mayRepeat), Unknown: those(names.Unknown, r.isUnknown)}
}

// share returns the names for a handshake.
func (r *refusedSequences) share() peer.RefusedSequences {
	first := func(names []string) []string {
		size := 0
		return those(names, func(name string) bool { size += len(name); return size <= maxSharedNames })
	}
	names := r.unresolved(r.names.Load())
	return peer.RefusedSequences{Starts: first(names.Starts), Unknown: first(names.Unknown)}
}

// report asks the other members for their names, and adds this node's. It is empty unless the pause stops all grants.
func (r *refusedSequences) report() (p lease.Pause) {
	n := r.node
	if n.pauseRefusal() == nil {
		return p
	}
	all := r.names.Load()
	for _, status := range n.survey(n.members()) {
		all.Starts = slices.Concat(all.Starts, status.RefusedSequences.Starts)
		all.Unknown = slices.Concat(all.Unknown, status.RefusedSequences.Unknown)
	}
	all = r.unresolved(all)
	slices.Sort(all.Starts)
	slices.Sort(all.Unknown)
	p.RefusedStarts, p.UnknownSequences = slices.Compact(all.Starts), slices.Compact(all.Unknown)
	p.Listening = max(0, listenTime-time.Since(cmp.Or(r.since.Load(), time.Now())))
	return p
}

// run forgets the names whenever the cluster grants again.
func (r *refusedSequences) run() {
	n := r.node
	for n.paused() && n.age() == unknownAge {
		if !n.sleep(peer.QuickPoll) {
			return
		}
	}
	r.since.Store(time.Now())
	for n.sleep(peer.PollInterval) {
		if n.mayGrant() {
			r.forget()
		}
		if r.isEmpty() {
			select {
			case <-r.added:
			case <-n.ctx.Done():
			}
		}
	}
}

func (r *refusedSequences) isEmpty() bool {
	names := r.names.Load()
	return len(names.Starts)+len(names.Unknown) == 0
}

func (r *refusedSequences) forget() {
	if !r.isEmpty() && r.saving.Acquire(r.node.ctx) {
		defer r.saving.Unlock()
		r.save(peer.RefusedSequences{})
	}
}
