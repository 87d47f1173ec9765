package fsm

import (
	"cmp"
	"encoding/binary"
	"iter"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/storedtext"
	"github.com/highwater/highwater/lease"
)

// CreateSession creates a session. The receiving node generates the ID.
type CreateSession struct {
	ID     lease.SessionID
	Holder string
	TTL    int64
	Key    lease.Key
	Caller lease.Caller
}

var opCreateSession = define(8, 1, anyNode, addsState, repeatable, func(r reader) (Command, error) {
	return r.command(CreateSession{
		ID: r.sessionID(), TTL: r.varint(), Holder: r.string(lease.MaxHolder), Key: r.key(), Caller: r.caller(),
	})
})

func (c CreateSession) traits() Traits { return opCreateSession.keyed(c.Key, c.Caller) }

func (c CreateSession) encode(w writer, level int) writer {
	return w.raw(c.ID[:]).int(c.TTL).string(c.Holder, lease.MaxHolder).key(c.Key).caller(c.Caller, level)
}

func (c CreateSession) apply(s *State) Result {
	if err := (lease.CreateSessionRequest{Holder: c.Holder, TTL: millis(c.TTL), Key: c.Key}).Check(); err != nil {
		return Result{Err: refusal(err)}
	}
	if c.ID == (lease.SessionID{}) {
		return Result{Err: lease.BadRequest("session", "must be an id")}
	}
	if sess, ok := s.sessions.Get(c.ID.String()); ok { // a node's retry
		if sess.owner != c.Caller.Name {
			return Result{Err: foreignSession()}
		}
		return Result{Session: s.describeSession(sess)}
	}
	over := s.checkQuota(c.Caller.Name, "sessions", s.usage.of(c.Caller.Name).Sessions+1, c.Caller.Quota.Sessions)
	if err := cmp.Or(over, s.checkMemory(c.Caller.Name)); err != nil {
		return Result{Err: err}
	}
	if s.sessions.Len() >= s.limits.sessions {
		return Result{Err: tooBusy(time.Second, "the limit of %d sessions is reached", s.limits.sessions)}
	}
	sess := &session{id: c.ID, holder: c.Holder, owner: c.Caller.Name, ttl: c.TTL, deadline: s.now + c.TTL}
	s.sessions.Set(c.ID.String(), sess)
	s.usage.charge(sess.owner, sess.usage())
	s.sessionExpiries.Set(sess.expiry())
	return Result{Session: s.describeSession(sess)}
}

// RenewSession is a session's heartbeat.
type RenewSession struct {
	ID     lease.SessionID
	TTL    int64 // 0: the session's own
	Caller lease.Caller
}

var opRenewSession = define(9, 1, anyNode, addsNothing, repeatable, func(r reader) (Command, error) {
	return r.command(RenewSession{ID: r.sessionID(), TTL: r.varint(), Caller: r.caller()})
})

func (RenewSession) traits() Traits { return opRenewSession.unkeyed() }

func (c RenewSession) encode(w writer, level int) writer {
	return w.raw(c.ID[:]).int(c.TTL).caller(c.Caller, level)
}

func (c RenewSession) apply(s *State) Result {
	if err := (lease.RenewSessionRequest{Session: c.ID, TTL: millis(c.TTL)}).Check(); err != nil {
		return Result{Err: refusal(err)}
	}
	sess, err := s.sessionFor(c.ID, c.Caller)
	if err != nil {
		return Result{Err: err}
	}
	return Result{Session: s.describeSession(s.heartbeat(sess, cmp.Or(c.TTL, sess.ttl)))}
}

// EndSession ends a session with its leases and waiters.
type EndSession struct {
	ID     lease.SessionID
	Key    lease.Key
	Caller lease.Caller
}

var opEndSession = define(10, 1, anyNode, addsNothing, needsKey, func(r reader) (Command, error) {
	return r.command(EndSession{ID: r.sessionID(), Key: r.key(), Caller: r.caller()})
})

func (c EndSession) traits() Traits { return opEndSession.keyed(c.Key, c.Caller) }

func (c EndSession) encode(w writer, level int) writer {
	return w.raw(c.ID[:]).key(c.Key).caller(c.Caller, level)
}

func (c EndSession) apply(s *State) Result {
	sess, err := s.sessionFor(c.ID, c.Caller)
	if err != nil {
		return Result{Err: err}
	}
	s.endSession(sess, lease.ReasonReleased)
	return Result{}
}

// session keeps leases and waiters alive.
type session struct {
	id       lease.SessionID
	holder   string
	owner    string // the API key's name
	ttl      int64  // ms
	deadline int64  // authority time, ms
}

func (sess *session) expiry() namedExpiry { return namedExpiry{sess.deadline, sess.id.String()} }

// sessionOf is the session that a claim is on, if any.
func (s *State) sessionOf(a *acquisition) (*session, bool) {
	if !a.onSession() {
		return nil, false
	}
	return s.sessions.Get(a.session.String())
}

// describeSession describes a session. It lists at most MaxSessionLeases, because every heartbeat returns it.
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

// Kinds of a session's members.
const (
	memberLease  = iota // identified by its token
	memberWaiter        // identified by its arrival
)

func memberKey(id lease.SessionID, kind byte, n uint64) string {
	key := append(make([]byte, 0, 32), id[:]...)
	return string(binary.BigEndian.AppendUint64(append(key, kind), n))
}

// membersOf iterates in order over the tokens or the arrivals of a session.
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

func sessionLost(reason lease.Reason) *lease.Error {
	err := refuse(lease.CodeSessionLost, storedtext.SessionEnded)
	err.Reason = reason
	return err
}

func foreignSession() *lease.Error {
	return refuse(lease.CodeForbidden, storedtext.ForeignSession)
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
