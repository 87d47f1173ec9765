package wire

import (
	"cmp"
	"time"

	"github.com/highwater/highwater/lease"
)

// CreateSession is the body of POST /v1/sessions.
type CreateSession struct {
	Holder string `json:"holder"`
	// TTLMS is the session's TTL in milliseconds. Zero omits the field, which selects lease.DefaultTTL.
	TTLMS int64 `json:"ttl_ms,omitzero"`
}

// RenewSession is the body of PUT /v1/sessions/{session}, which may also be empty.
type RenewSession struct {
	// TTLMS is the new TTL in milliseconds. Zero omits the field, which keeps the session's TTL.
	TTLMS int64 `json:"ttl_ms,omitzero"`
}

var createSessionFields = body(
	required(text("holder", func(c *CreateSession) *string { return &c.Holder })),
	ttl(func(c *CreateSession) *int64 { return &c.TTLMS }),
)

// ReadCreateSession parses the body of POST /v1/sessions.
func ReadCreateSession(body []byte) (CreateSession, error) {
	c, err := createSessionFields.parse(body)
	if err == nil {
		c.TTLMS, err = cmp.Or(c.TTLMS, lease.DefaultTTL.Milliseconds()), lease.CheckHolder("holder", c.Holder)
	}
	return c, err
}

var renewSessionFields = body(ttl(func(r *RenewSession) *int64 { return &r.TTLMS }))

// ReadRenewSession parses the body of a heartbeat, which may be empty. An absent TTL is zero.
func ReadRenewSession(body []byte) (RenewSession, error) {
	return renewSessionFields.parseOptional(body)
}

// Session is the response to requests about one session, and an element of a list.
type Session struct {
	Session     string         `json:"session"`
	Holder      string         `json:"holder"`
	TTLMS       int64          `json:"ttl_ms"`
	RemainingMS int64          `json:"remaining_ms"`
	Leases      []SessionLease `json:"leases"`
	// Replayed reports that this is the result of an earlier request with the same idempotency key.
	Replayed bool `json:"replayed,omitzero"`
}

// SessionLease is one resource that a session holds.
type SessionLease struct {
	Resource string      `json:"resource"`
	Token    lease.Token `json:"token"`
}

// Sessions is the response to GET /v1/sessions. Next works as in [Leases].
type Sessions struct {
	Sessions []Session `json:"sessions"`
	Next     string    `json:"next,omitzero"`
}

// Ended is the response to DELETE /v1/sessions/{session}.
type Ended struct {
	Ended bool `json:"ended"`
	// Replayed reports that this is the result of an earlier request with the same idempotency key.
	Replayed bool `json:"replayed,omitzero"`
}

// FromSession converts a session to its response.
func FromSession(s lease.Session) Session {
	response := Session{
		Session: s.ID.String(), Holder: s.Holder, TTLMS: s.TTL.Milliseconds(), RemainingMS: s.Remaining.Milliseconds(),
		Leases: make([]SessionLease, len(s.Leases)), Replayed: s.Replayed,
	}
	for i, l := range s.Leases {
		response.Leases[i] = SessionLease(l)
	}
	return response
}

// ToSession reverses [FromSession]. It fails if the session ID is malformed.
func (s Session) ToSession() (lease.Session, error) {
	id, err := lease.ParseSessionID("session", s.Session)
	out := lease.Session{
		ID: id, Holder: s.Holder, TTL: milliseconds(s.TTLMS), Remaining: milliseconds(s.RemainingMS),
		Replayed: s.Replayed,
	}
	for _, l := range s.Leases {
		out.Leases = append(out.Leases, lease.SessionLease(l))
	}
	return out, err
}

// Waiter is one request in a queue.
type Waiter struct {
	Holder   string `json:"holder"`
	Node     string `json:"node"`
	WaitedMS int64  `json:"waited_ms"`
	Session  string `json:"session,omitzero"`
	// Limit is set if the request waits for a slot of a pool.
	Limit int `json:"limit,omitzero"`
}

// Queue is the response to GET /v1/queues/{resource}. It lists the waiters in order of arrival.
type Queue struct {
	Waiters []Waiter `json:"waiters"`
}

// FromWaiters converts a queue to its response.
func FromWaiters(waiters []lease.Waiter) Queue {
	q := Queue{Waiters: make([]Waiter, len(waiters))}
	for i, w := range waiters {
		q.Waiters[i] = Waiter{w.Holder, w.Node, w.Waited.Milliseconds(), sessionText(w.Session), w.Limit}
	}
	return q
}

// ToWaiters reverses [FromWaiters].
func (q Queue) ToWaiters() (all []lease.Waiter) {
	for _, w := range q.Waiters {
		all = append(all, lease.Waiter{
			Holder: w.Holder, Node: w.Node, Waited: milliseconds(w.WaitedMS), Session: sessionID(w.Session),
			Limit: w.Limit,
		})
	}
	return all
}

// sessionText returns "" for the zero ID.
func sessionText(id lease.SessionID) string {
	if id == (lease.SessionID{}) {
		return ""
	}
	return id.String()
}

// sessionID returns the zero ID if text is empty or malformed.
func sessionID(text string) (id lease.SessionID) {
	if text != "" {
		id, _ = lease.ParseSessionID("session", text)
	}
	return id
}

// Event is the data of one server-sent event. Its type and ID travel in the SSE fields "event" and "id".
type Event struct {
	Resource     string      `json:"resource"`
	Token        lease.Token `json:"token,omitzero"` // absent for queued and left
	Holder       string      `json:"holder"`
	At           Time        `json:"at"`
	Reason       string      `json:"reason,omitzero"`
	SupersededBy lease.Token `json:"superseded_by,omitzero"`
}

// FromEvent converts an event to its data.
func FromEvent(e lease.Event) Event {
	return Event{e.Resource, e.Token, e.Holder, Time(e.At), e.Reason, e.SupersededBy}
}

// ToEvent reverses [FromEvent], given the event's type and ID.
func (e Event) ToEvent(kind lease.EventType, id lease.EventID) lease.Event {
	return lease.Event{
		ID: id, Type: kind, Resource: e.Resource, Token: e.Token, Holder: e.Holder, At: time.Time(e.At),
		Reason: e.Reason, SupersededBy: e.SupersededBy,
	}
}

// Cut is the data of the "cut" event, with which the server ends a stream.
type Cut struct {
	Reason string `json:"reason"`
}
