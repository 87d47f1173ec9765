package fsm

import "github.com/highwater/highwater/lease"

// tokenInfo reports the state of a token. One that is neither live nor in the history is forgotten. That includes
// tokens below the floor, which an earlier generation may have issued.
func (s *State) tokenInfo(t lease.Token) Answer {
	if err := s.checkIssued(t); err != nil {
		return Answer{Err: err}
	}
	if h, ok := s.leases.get(t); ok {
		return Answer{Token: lease.TokenInfo{
			Token: t, State: lease.StateCurrent, Resources: h.resources, Holder: h.holder, GrantedAt: wallTime(h.granted),
		}}
	}
	if e, ok := s.history.get(t); ok {
		return Answer{Token: e.info()}
	}
	return Answer{Token: lease.TokenInfo{Token: t, State: lease.StateForgotten}}
}
