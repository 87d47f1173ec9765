package wire

import (
	"cmp"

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

// sessionText returns the text of a session ID, or "" for the zero ID.
func sessionText(id lease.SessionID) string {
	if id == (lease.SessionID{}) {
		return ""
	}
	return id.String()
}

// sessionID parses a session ID. It returns the zero ID if text is empty or malformed.
func sessionID(text string) (id lease.SessionID) {
	if text != "" {
		id, _ = lease.ParseSessionID("session", text)
	}
	return id
}
