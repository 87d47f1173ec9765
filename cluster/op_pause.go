package cluster

import (
	"context"

	"github.com/highwater/highwater/cluster/internal/peer"
	"github.com/highwater/highwater/lease"
)

// CheckPause returns a no-leader error if, as far as this node knows, paused voters keep the cluster from granting.
func (n *Node) CheckPause() error {
	if refusal := n.pauseRefusal(); refusal != nil {
		return refusal
	}
	return nil
}

// HasStoredPause reports whether [Recovery.Pause] or [StorePause] has marked the data directory as paused. The node
// then refuses grants, as with [Config.Paused].
func (n *Node) HasStoredPause() bool { return n.store.Paused() }

// ClearStoredPause durably removes the pause in the data directory, if there is one, and the names of the sequences
// that this node has recorded during the pause. After an error, the node is still paused.
func (n *Node) ClearStoredPause() error {
	if n.paused() {
		n.refused.forget()
	}
	if !n.store.Paused() {
		return nil
	}
	return n.store.SavePaused(false)
}

// NoteRefusedStart durably records that a request to start the named sequence was refused because the node is paused.
// GetPause shows such names to the operator. The name must be valid.
func (n *Node) NoteRefusedStart(name string) { n.refused.noteStart(name) }

// NoteRefusedNext durably records that a request for values of the named sequence was refused because the node is
// paused. It records only sequences that the node does not know.
func (n *Node) NoteRefusedNext(name string) { n.refused.noteNext(name) }

// GetPause returns the names of the sequences whose requests were refused during the pause, as recorded by the members
// that respond. It needs no leader.
func (n *Node) GetPause() lease.Pause {
	pause := n.refused.report()
	if len(pause.RefusedStarts)+len(pause.UnknownSequences) == 0 || !n.leader.current().known() {
		return pause
	}
	// Catch up first: this node may not have applied a sequence's start that the operator has just requested.
	ctx, cancel := context.WithTimeout(n.ctx, peer.PollInterval)
	defer cancel()
	// A failure is harmless: at worst, the result still lists a sequence that has already been started.
	_ = n.catchUp(ctx)
	names := n.refused.unresolved(peer.RefusedSequences{Starts: pause.RefusedStarts, Unknown: pause.UnknownSequences})
	pause.RefusedStarts, pause.UnknownSequences = names.Starts, names.Unknown
	return pause
}

// CheckResume returns an error if this node's pause must not end yet. That is the case if an application is known to be
// waiting to start a sequence whose values could repeat, or if a node has refused more such starts than it could
// record.
func (n *Node) CheckResume() error {
	if !n.paused() {
		return nil
	}
	return n.GetPause().Check()
}
