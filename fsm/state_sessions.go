package fsm

import (
	"cmp"
	"encoding/binary"
	"iter"
	"slices"

	"github.com/highwater/highwater/lease"
)

// sessionOf returns the session of a lease or waiter, if it has one.
func (s *State) sessionOf(a *acquisition) (*session, bool) {
	if !a.onSession() {
		return nil, false
	}
	return s.sessions.Get(a.session.String())
}

// describeSession returns a session as its holder sees it now. It lists at most MaxSessionLeases resources, because
// every heartbeat returns them.
func (s *State) describeSession(sess *session) lease.Session {
	v := lease.Session{ID: sess.id, Holder: sess.holder, Owner: sess.owner}
	v.TTL, v.Remaining = millis(sess.ttl), millis(sess.deadline-s.now)
	for token := range s.membersOf(sess, memberLease) {
		if len(v.Leases) >= lease.MaxSessionLeases {
			break
		}
		for _, name := range s.leases.resourcesOf(lease.Token(token)) {
			v.Leases = append(v.Leases, lease.SessionLease{Resource: name, Token: lease.Token(token)})
		}
	}
	v.Leases = v.Leases[:min(len(v.Leases), lease.MaxSessionLeases)]
	slices.SortFunc(v.Leases, func(a, b lease.SessionLease) int { return cmp.Compare(a.Resource, b.Resource) })
	return v
}

// membersOf iterates in order over the tokens of a session's leases or the arrival numbers of its waiters, depending on
// kind.
func (s *State) membersOf(sess *session, kind byte) iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		end := memberKey(sess.id, kind+1, 0)
		for key := range s.members.From(memberKey(sess.id, kind, 0)) {
			if string(key) >= end || !yield(binary.BigEndian.Uint64(key[len(key)-8:])) {
				return
			}
		}
	}
}

// sessionFor returns a live session, if caller may use it.
func (s *State) sessionFor(id lease.SessionID, caller lease.Caller) (*session, *lease.Error) {
	sess, ok := s.sessions.Get(id.String())
	if !ok {
		return nil, sessionLost(lease.ReasonForgotten)
	}
	if !caller.Owns(sess.owner) {
		return nil, foreignSession()
	}
	return sess, nil
}

// heartbeat moves the deadline of a session, never to an earlier time.
func (s *State) heartbeat(sess *session, ttl int64) *session {
	if s.now+ttl <= sess.deadline {
		return sess
	}
	renewed := *sess
	renewed.ttl, renewed.deadline = ttl, s.now+ttl
	s.sessions.Set(sess.id.String(), &renewed)
	s.sessionExpiries.Delete(sess.expiry())
	s.sessionExpiries.Set(renewed.expiry())
	return &renewed
}

// endSession ends a session with its leases and waiters.
func (s *State) endSession(sess *session, reason lease.Reason) {
	for _, token := range slices.Collect(s.membersOf(sess, memberLease)) {
		h, _ := s.leases.get(lease.Token(token))
		s.endLease(&h, lease.ReasonSessionEnded, "", "")
	}
	for _, arrival := range slices.Collect(s.membersOf(sess, memberWaiter)) {
		w, _ := s.waiters.Get(arrival)
		s.dequeue(w, lease.ReasonSessionEnded)
		r := Result{Err: sessionLost(reason)}
		s.settleKey(&w.acquisition, r)
		s.settle(w, r)
	}
	s.sessions.Delete(sess.id.String())
	s.usage.refund(sess.owner, sess.usage())
	s.sessionExpiries.Delete(sess.expiry())
}
