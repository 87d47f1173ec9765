package fsm

import (
	"github.com/highwater/highwater/internal/lowstart"
	"github.com/highwater/highwater/internal/storedtext"
	"github.com/highwater/highwater/lease"
)

// Next takes Count values of a sequence, all or none. A new sequence starts above the floor and, like tokens, may rise
// by at most lease.TokensPerSecond per second on average. The automatic floor rises at that rate too. So if the cluster
// is rebuilt later, its automatic floor is above all of the sequence's values.
type Next struct {
	Sequence string
	Count    int64
	Key      lease.Key
	Caller   lease.Caller
}

var opNext = define(5, 1, anyNode, issues, repeatable, func(r reader) (Command, error) {
	return r.command(Next{Count: r.varint(), Sequence: r.name(), Key: r.key(), Caller: r.caller()})
})

func (c Next) traits() Traits { return opNext.keyed(c.Key, c.Caller) }

func (c Next) encode(w writer, level int) writer {
	return w.int(c.Count).name(c.Sequence).key(c.Key).caller(c.Caller, level)
}

func (c Next) apply(s *State) Result {
	// Clamp the count before converting it, so that a count too large for an int is still refused.
	count := int(max(0, min(c.Count, lease.MaxCount+1)))
	if err := (lease.NextRequest{Name: c.Sequence, Count: count, Key: c.Key}).Check(); err != nil {
		return Result{Err: refusal(err)}
	}
	if err := s.checkGranting(); err != nil {
		return Result{Err: err}
	}
	q, known := s.findSequence(c.Sequence)
	if !known {
		if err := s.checkSequenceLimits(c.Caller); err != nil {
			return Result{Err: err}
		}
		if !q.explicitStart {
			q.last = max(q.last, s.floor)
		}
	}
	if q.frozen {
		return Result{Err: refuse(lease.CodeSequenceFrozen, storedtext.SequenceFrozen)}
	}
	upTo := q.last + lease.Token(count)
	if upTo > lease.MaxToken {
		return Result{Err: exhausted(lease.CodeSequenceExhausted, storedtext.SequenceExhausted)}
	}
	if !q.explicitStart && upTo > s.ceiling() {
		return Result{Err: s.rateReached()}
	}
	first := q.last + 1
	q.last, q.issued = upTo, true
	s.setSequence(c.Sequence, q, c.Caller.Name)
	return Result{Range: lease.Range{Name: c.Sequence, First: first, Last: upTo}}
}

func (c Next) inBatch() (batchRole, string) { return 0, c.Sequence }

func (c Next) applyInBatch(s *State, caller lease.Caller) Result {
	c.Caller, c.Key = caller, lease.Key{}
	return c.apply(s)
}

// StartSequence sets the next value of a new or frozen sequence.
type StartSequence struct {
	Sequence string
	Start    lease.Token
	Key      lease.Key
	Caller   lease.Caller
}

var opStartSequence = define(7, 1, anyNode, issues, needsKey, func(r reader) (Command, error) {
	return r.command(StartSequence{Start: r.token(), Sequence: r.name(), Key: r.key(), Caller: r.caller()})
})

func (c StartSequence) traits() Traits { return opStartSequence.keyed(c.Key, c.Caller) }

func (c StartSequence) encode(w writer, level int) writer {
	return w.token(c.Start).name(c.Sequence).key(c.Key).caller(c.Caller, level)
}

func (c StartSequence) apply(s *State) Result {
	if err := (lease.StartRequest{Name: c.Sequence, Start: c.Start, Key: c.Key}).Check(); err != nil {
		return Result{Err: refusal(err)}
	}
	if err := s.checkGranting(); err != nil {
		return Result{Err: err}
	}
	q, known := s.findSequence(c.Sequence)
	switch {
	case known && !q.frozen:
		return Result{Err: refuse(lease.CodeSequenceExists, storedtext.SequenceExists)}
	case c.Start <= q.last:
		return Result{Err: lowstart.Refusal(q.last + 1)}
	case !known:
		if err := s.checkSequenceLimits(c.Caller); err != nil {
			return Result{Err: err}
		}
	}
	q = sequence{last: c.Start - 1, explicitStart: true, issued: q.issued}
	s.setSequence(c.Sequence, q, c.Caller.Name)
	return Result{Sequence: q.describe(c.Sequence), Created: !known}
}

// DeleteSequence deletes a sequence and leaves a tombstone. The HTTP API checks the caller's permission.
type DeleteSequence struct {
	Sequence string
	Key      lease.Key
	Caller   lease.Caller
}

var opDeleteSequence = define(18, LevelTenants, anyNode, addsNothing, needsKey, func(r reader) (Command, error) {
	return r.command(DeleteSequence{Sequence: r.name(), Key: r.key(), Caller: r.caller()})
})

func (c DeleteSequence) traits() Traits { return opDeleteSequence.keyed(c.Key, c.Caller) }

func (c DeleteSequence) encode(w writer, level int) writer {
	return w.name(c.Sequence).key(c.Key).caller(c.Caller, level)
}

func (c DeleteSequence) apply(s *State) Result {
	if err := (lease.DeleteSequenceRequest{Name: c.Sequence, Key: c.Key}).Check(); err != nil {
		return Result{Err: refusal(err)}
	}
	q, ok := s.sequences.Delete(c.Sequence)
	if !ok {
		return Result{Err: refuse(lease.CodeSequenceUnknown, storedtext.SequenceUnknown)}
	}
	s.frozen -= q.frozenCount()
	owner, _ := s.creators.Delete(c.Sequence)
	s.usage.refund(owner, sequenceUsage(c.Sequence))
	s.raiseTombstone(nameHash(c.Sequence), q)
	return Result{}
}

// GetSequence reads one sequence. If there is none, the error is CodeSequenceUnknown.
type GetSequence struct{ Name string }

var queryGetSequence = defineQuery(4, func(r reader) (Query, error) { return r.query(GetSequence{r.name()}) })

func (q GetSequence) encode(w writer) writer { return w.byte(queryGetSequence).text(q.Name) }

func (q GetSequence) answer(s *State) Answer {
	v, ok := s.sequences.Get(q.Name)
	if !ok {
		return Answer{Err: refuse(lease.CodeSequenceUnknown, storedtext.SequenceUnknown)}
	}
	return Answer{Sequences: []lease.Sequence{v.report(q.Name)}}
}

// ListSequences reads a page of the sequences, sorted by name.
type ListSequences struct{ lease.Page }

var queryListSequences = defineQuery(5, func(r reader) (Query, error) { return r.query(ListSequences{r.page()}) })

func (q ListSequences) encode(w writer) writer { return w.byte(queryListSequences).page(q.Page) }

func (q ListSequences) answer(s *State) Answer {
	return list(s.sequences.Ascend, q.Page, nil, func(a *Answer, name string, v sequence) bool {
		a.Sequences = append(a.Sequences, v.report(name))
		return true
	})
}
