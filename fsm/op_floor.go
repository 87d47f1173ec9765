package fsm

import (
	"time"

	"github.com/highwater/highwater/internal/storedtext"
	"github.com/highwater/highwater/lease"
)

// SetFloor gives a new cluster its token floor, and does nothing if there is one. Grants start Delay later, because
// an automatic floor is up to a second ahead of the clock, and an earlier generation may have used that range.
type SetFloor struct {
	Floor      lease.Token
	Delay      int64
	Generation lease.Generation // of the events from now on
}

var opSetFloor = define(1, 1, leaderOnly, addsNothing, repeatable, func(r reader) (Command, error) {
	return r.command(SetFloor{Floor: r.token(), Delay: r.varint(), Generation: r.generation()})
})

func (SetFloor) traits() Traits { return opSetFloor.unkeyed() }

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

// RaiseFloor makes the next token larger than AtLeast. If that needs a higher rate limit, grants pause for Delay.
// The rate limit never falls, because a sequence may be near it.
type RaiseFloor struct {
	AtLeast lease.Token
	Delay   int64
}

var opRaiseFloor = define(13, 1, anyNode, addsNothing, repeatable, func(r reader) (Command, error) {
	return r.command(RaiseFloor{AtLeast: r.token(), Delay: r.varint()})
})

func (RaiseFloor) traits() Traits { return opRaiseFloor.unkeyed() }

func (c RaiseFloor) encode(w writer, _ int) writer { return w.token(c.AtLeast).int(c.Delay) }

func (c RaiseFloor) apply(s *State) Result {
	if err := checkFloor("at_least", c.AtLeast, 1, c.Delay); err != nil {
		return Result{Err: err}
	}
	if !s.floorSet {
		return Result{Err: s.checkGranting()}
	}
	s.unprotected = "" // the operator has dealt with it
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

// continueAbove moves the counter to a floor. If the rate limit leaves no room there, grants pause for delay, and
// the limit then counts from the floor.
func (s *State) continueAbove(floor lease.Token, delay int64) {
	if from := max(s.grantsFrom, s.now+delay); s.now < s.grantsFrom || floor > s.ceiling()-1<<lease.FloorShift {
		s.rateFrom, s.grantsFrom = max(floor, s.ceilingAt(from)-1<<lease.FloorShift), from
	}
	s.floor, s.counter = floor, floor
	s.retryStalled()
}

// second returns the whole seconds since grants started, or -1 before that.
func (s *State) second() int64 {
	if s.now < s.grantsFrom {
		return -1
	}
	return (s.now - s.grantsFrom) / 1000
}

// checkGranting returns an error until grants have started. It is rare, because the leader holds requests until then.
func (s *State) checkGranting() *lease.Error {
	if !s.floorSet {
		return tooBusy(time.Second, storedtext.NoFloor)
	}
	if s.now < s.grantsFrom {
		return tooBusy(millis(s.grantsFrom-s.now), storedtext.FloorPending)
	}
	return nil
}

// ceiling is the largest number that the token counter, and each sequence without a start, may reach by now.
func (s *State) ceiling() lease.Token { return s.ceilingAt(s.now) }

// ceilingAt is the rate limit: rateFrom + ((1 + whole seconds since grants started) << 18), at most MaxToken.
func (s *State) ceilingAt(now int64) lease.Token {
	seconds := lease.Token(1 + (now-s.grantsFrom)/1000)
	if seconds > (lease.MaxToken-s.rateFrom)>>lease.FloorShift {
		return lease.MaxToken
	}
	return s.rateFrom + seconds<<lease.FloorShift
}

// rateReached is the error at the ceiling, which rises with the next second of authority time.
func (s *State) rateReached() *lease.Error {
	rest := 1000 - (s.now-s.grantsFrom)%1000
	return tooBusy(millis(rest), storedtext.RateLimit, lease.TokensPerSecond)
}

// nextToken issues a token. Nothing else does.
func (s *State) nextToken() (lease.Token, *lease.Error) {
	if err := s.checkGranting(); err != nil {
		return 0, err
	}
	if s.counter >= lease.MaxToken {
		return 0, exhausted(lease.CodeTokensExhausted, storedtext.TokensExhausted)
	}
	if s.counter >= s.ceiling() {
		return 0, s.rateReached()
	}
	s.counter++
	return s.counter, nil
}
