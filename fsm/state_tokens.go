package fsm

import (
	"time"

	"github.com/highwater/highwater/internal/limit"
	"github.com/highwater/highwater/internal/storedtext"
	"github.com/highwater/highwater/lease"
)

// continueAbove sets the floor, and moves the token counter to it. The rate of tokens is limited by a ceiling: a
// highest allowed token, which rises by lease.TokensPerSecond each second. If the new floor is above the ceiling, or
// less than a second's rise below it, the ceiling restarts from the floor or above. Grants then pause for delay ms.
func (s *State) continueAbove(floor lease.Token, delay int64) {
	if s.now < s.grantsFrom || floor > s.ceiling()-1<<lease.FloorShift {
		from := max(s.grantsFrom, s.now+delay)
		s.rateFrom, s.grantsFrom = max(floor, s.ceilingAt(from)-1<<lease.FloorShift), from
	}
	s.floor, s.counter = floor, floor
	s.retryStalled()
}

// second returns the whole seconds of authority time since grants started or last resumed (s.grantsFrom), or -1 before
// that time.
func (s *State) second() int64 {
	if s.now < s.grantsFrom {
		return -1
	}
	return (s.now - s.grantsFrom) / 1000
}

// checkGranting returns an error while there is no floor yet, or grants are paused after a change of the floor. The
// error is rare, because the leader holds back requests for tokens and sequence values until grants start.
func (s *State) checkGranting() *lease.Error {
	if !s.floorSet {
		return limit.NoFloor.Reached(time.Second)
	}
	if s.now < s.grantsFrom {
		return limit.FloorPending.Reached(millis(s.grantsFrom - s.now))
	}
	return nil
}

// ceiling returns the largest number that the token counter, and each sequence without an explicit start, may reach by
// now.
func (s *State) ceiling() lease.Token { return s.ceilingAt(s.now) }

// ceilingAt returns the highest token that may have been issued by the authority time now. That is s.rateFrom, plus
// lease.TokensPerSecond for each second that has begun since s.grantsFrom, and at most lease.MaxToken.
func (s *State) ceilingAt(now int64) lease.Token {
	seconds := lease.Token(1 + (now-s.grantsFrom)/1000)
	if seconds > (lease.MaxToken-s.rateFrom)>>lease.FloorShift {
		return lease.MaxToken
	}
	return s.rateFrom + seconds<<lease.FloorShift
}

// rateReached returns the error for a request that would exceed lease.TokensPerSecond. It suggests a retry at the next
// second of authority time, when more tokens and values become available.
func (s *State) rateReached() *lease.Error {
	rest := 1000 - (s.now-s.grantsFrom)%1000
	return limit.TokenRate.Reached(millis(rest), lease.TokensPerSecond)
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
