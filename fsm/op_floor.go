package fsm

import "github.com/highwater/highwater/lease"

// SetFloor gives a new cluster its token floor, and does nothing if the cluster has a floor. Grants start Delay ms
// later. The automatic floor has a resolution of one second, so without that delay, two clusters that are formed in
// quick succession could issue the same tokens.
type SetFloor struct {
	Floor      lease.Token
	Delay      int64
	Generation lease.Generation // the random ID that the cluster's event stream has from now on
}

var opSetFloor = define(1, 1, leaderOnly, addsNothing, repeatable, func(r reader) (Command, error) {
	return r.command(SetFloor{Floor: r.token(), Delay: r.varint(), Generation: r.generation()})
})

func (SetFloor) traits() Traits { return opSetFloor.pausing() }

func (c SetFloor) encode(w writer, _ int) writer {
	return w.token(c.Floor).int(c.Delay).raw(c.Generation[:])
}

func (c SetFloor) apply(s *State) Result {
	if err := checkFloor("floor", c.Floor, 0, c.Delay); err != nil {
		return Result{Err: err}
	}
	if s.floorSet {
		return Result{}
	}
	s.floorSet, s.floor, s.counter = true, c.Floor, c.Floor
	s.rateFrom, s.grantsFrom = c.Floor, s.now+c.Delay
	s.generation = c.Generation
	return Result{}
}

// RaiseFloor makes the next token larger than AtLeast. Tokens may not exceed a ceiling (Info.Ceiling), which rises by
// lease.TokensPerSecond each second. If AtLeast is near or above the ceiling, the ceiling is raised too, and grants
// pause for Delay ms. The ceiling is never lowered, because it also bounds sequences, which may be near it.
type RaiseFloor struct {
	AtLeast lease.Token
	Delay   int64
}

var opRaiseFloor = define(13, 1, anyNode, addsNothing, repeatable, func(r reader) (Command, error) {
	return r.command(RaiseFloor{AtLeast: r.token(), Delay: r.varint()})
})

func (RaiseFloor) traits() Traits { return opRaiseFloor.pausing() }

func (c RaiseFloor) encode(w writer, _ int) writer { return w.token(c.AtLeast).int(c.Delay) }

func (c RaiseFloor) apply(s *State) Result {
	if err := checkFloor("at_least", c.AtLeast, 1, c.Delay); err != nil {
		return Result{Err: err}
	}
	if !s.floorSet {
		return Result{Err: s.checkGranting()}
	}
	// Clear the warning that tokens may repeat after a rollback of the nodes' storage. Raising the floor is the
	// operator's remedy for that.
	s.unprotected = ""
	if s.counter >= c.AtLeast {
		return Result{}
	}
	s.continueAbove(c.AtLeast, c.Delay)
	return Result{}
}

func checkFloor(field string, floor, least lease.Token, delay int64) *lease.Error {
	switch {
	case floor < least || floor > lease.MaxToken:
		return lease.BadRequest(field, "must be an integer from %d to %d", least, lease.MaxToken)
	case delay < 0 || delay > maxTTL:
		return lease.BadRequest("delay", "must be an integer from 0 to %d milliseconds", maxTTL)
	}
	return nil
}

// GetFloor reads the token floor.
type GetFloor struct{}

var queryGetFloor = defineQuery(9, func(r reader) (Query, error) { return r.query(GetFloor{}) })

func (GetFloor) encode(w writer) writer { return w.byte(queryGetFloor) }

func (GetFloor) answer(s *State) Answer {
	if !s.floorSet {
		return Answer{Err: s.checkGranting()}
	}
	pause := millis(max(0, s.grantsFrom-s.now))
	return Answer{Index: s.index, Floor: lease.Floor{Floor: s.floor, LastToken: s.counter, Held: pause}}
}
