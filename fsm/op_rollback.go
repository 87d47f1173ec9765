package fsm

import "github.com/highwater/highwater/lease"

// After a rollback of the nodes' storage, the state lacks tokens and sequence values that were issued. A leader that
// cannot rule that out proposes AdvanceFloor or, if it has no usable clock, MarkUnprotected.

// AdvanceFloor makes all new tokens exceed Floor, and also the new values of every sequence without an explicit start.
// Grants pause as for RaiseFloor. Unlike a restore, it ends no lease and freezes no sequence, because it also follows
// every ordinary restart of a whole cluster.
type AdvanceFloor struct {
	Floor lease.Token
	Delay int64
}

var opAdvanceFloor = define(20, LevelRollback, leaderOnly, addsNothing, repeatable, func(r reader) (Command, error) {
	return r.command(AdvanceFloor{Floor: r.token(), Delay: r.varint()})
})

func (AdvanceFloor) traits() Traits { return opAdvanceFloor.pausing() }

func (c AdvanceFloor) encode(w writer, _ int) writer { return w.token(c.Floor).int(c.Delay) }

func (c AdvanceFloor) apply(s *State) Result {
	if err := checkFloor("floor", c.Floor, 1, c.Delay); err != nil {
		return Result{Err: err}
	}
	if !s.floorSet {
		return Result{Err: s.checkGranting()}
	}
	s.continueAbove(max(c.Floor, s.counter), c.Delay)
	// Move every sequence without an explicit start up to the floor. Deleted sequences need no change, because they
	// resume above the floor anyway.
	for name, q := range s.sequences.Copy().Scan {
		if !q.explicitStart && q.last < s.floor {
			q.last = s.floor
			s.sequences.Set(name, q)
		}
	}
	s.unprotected = ""
	return Result{}
}

// MarkUnprotected records that tokens may repeat: the storage may have been rolled back, and the leader could not
// safely advance the floor. Reason says why not, and appears in Info.Unprotected. AdvanceFloor, RaiseFloor and Restore
// clear the reason.
type MarkUnprotected struct{ Reason string }

var opMarkUnprotected = define(21, LevelRollback, leaderOnly, addsNothing, repeatable, func(r reader) (Command, error) {
	return r.command(MarkUnprotected{Reason: r.string(maxUnprotected)})
})

func (MarkUnprotected) traits() Traits { return opMarkUnprotected.unkeyed() }

func (c MarkUnprotected) encode(w writer, _ int) writer {
	return w.text(c.Reason[:min(len(c.Reason), maxUnprotected)])
}

func (c MarkUnprotected) apply(s *State) Result {
	s.unprotected = c.Reason
	return Result{}
}
