package fsm

import (
	"cmp"
	"time"

	"github.com/highwater/highwater/internal/limit"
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
	// The session exists if the node that generated its ID has sent the command twice. Return it unchanged.
	if sess, ok := s.sessions.Get(c.ID.String()); ok {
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
		return Result{Err: limit.Sessions.Reached(time.Second, s.limits.sessions)}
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
	TTL    int64 // 0 means the session's own TTL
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

// GetSession reads one session. If it has ended or never existed, the error is CodeSessionLost.
type GetSession struct{ ID lease.SessionID }

var queryGetSession = defineQuery(7, func(r reader) (Query, error) { return r.query(GetSession{r.sessionID()}) })

func (q GetSession) encode(w writer) writer { return w.byte(queryGetSession).raw(q.ID[:]) }

func (q GetSession) answer(s *State) Answer {
	sess, ok := s.sessions.Get(q.ID.String())
	if !ok {
		return Answer{Err: sessionLost(lease.ReasonForgotten)}
	}
	return Answer{Sessions: []lease.Session{s.describeSession(sess)}}
}

// ListSessions reads a page of the sessions that the caller may use. The page's Prefix and After are compared with the
// text form of the sessions' IDs.
type ListSessions struct {
	lease.Page
	Caller lease.Caller
}

// maxPageLeases ends a page of sessions early, once its sessions have this many leases in total, so that the page fits
// in a message between nodes.
const maxPageLeases = 10_000

var queryListSessions = defineQuery(8, func(r reader) (Query, error) {
	return r.query(ListSessions{r.page(), r.caller()})
})

func (q ListSessions) encode(w writer) writer {
	return w.byte(queryListSessions).page(q.Page).caller(q.Caller, 1)
}

func (q ListSessions) answer(s *State) Answer {
	visible := func(sess *session) bool { return q.Caller.Owns(sess.owner) }
	leases := 0
	return list(s.sessions.Ascend, q.Page, visible, func(a *Answer, _ string, sess *session) bool {
		v := s.describeSession(sess)
		a.Sessions = append(a.Sessions, v)
		leases += len(v.Leases)
		return leases < maxPageLeases
	})
}
