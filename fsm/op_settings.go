package fsm

// RaiseLevel reports that every member supports a feature level. The level applies from the next command, and never
// falls.
type RaiseLevel struct{ Level int }

var opRaiseLevel = define(16, 1, leaderOnly, addsNothing, repeatable, func(r reader) (Command, error) {
	level := r.uvarint()
	if level > uint64(NewestLevel) {
		return nil, unknownLevel(level)
	}
	return r.command(RaiseLevel{Level: int(level)})
})

func (RaiseLevel) traits() Traits { return opRaiseLevel.unkeyed() }

func (c RaiseLevel) encode(w writer, _ int) writer { return w.uint(uint64(c.Level)) }

func (c RaiseLevel) apply(s *State) Result {
	s.level = max(s.level, c.Level)
	return Result{}
}

// SetBudget limits the estimated memory of the state; zero removes the limit. The budget is replicated, so
// every node refuses the same commands whatever its own heap looks like. It requires LevelTenants.
type SetBudget struct{ Bytes int64 }

var opSetBudget = define(17, LevelTenants, leaderOnly, addsNothing, repeatable, func(r reader) (Command, error) {
	return r.command(SetBudget{Bytes: r.varint()})
})

func (SetBudget) traits() Traits { return opSetBudget.unkeyed() }

func (c SetBudget) encode(w writer, _ int) writer { return w.int(c.Bytes) }

func (c SetBudget) apply(s *State) Result {
	s.budget = max(0, min(c.Bytes, MaxBudget))
	return Result{}
}
