package lease

import (
	"cmp"
	"encoding/hex"
	"time"
)

// SessionID is 128 random bits, written as 32 lower-case hexadecimal digits. The zero ID means no session.
type SessionID [16]byte

func (id SessionID) String() string { return hex.EncodeToString(id[:]) }

// ParseSessionID parses s, the text form of a session ID. field is the name by which an error refers to the value.
func ParseSessionID(field, s string) (SessionID, error) {
	var id SessionID
	if len(s) == 2*len(id) {
		if _, err := hex.Decode(id[:], []byte(s)); err == nil && id.String() == s && id != (SessionID{}) {
			return id, nil
		}
	}
	return SessionID{}, BadRequest(field, "must be a session ID (32 lower-case hexadecimal digits)")
}

// MaxSessionLeases is the maximum length of Session.Leases. A session can hold more.
const MaxSessionLeases = 1000

// Session keeps leases and waiters alive with one heartbeat. When it ends, they end in the same log entry.
type Session struct {
	ID     SessionID
	Holder string
	// TTL is how long a heartbeat keeps the session alive; whole milliseconds.
	TTL time.Duration
	// Remaining is the time until expiry when the request was applied.
	Remaining time.Duration
	// Owner is the name of the creating API key, if any. It controls access and is never sent to clients.
	Owner string
	// Leases lists the session's resources in byte order, limited to the first MaxSessionLeases acquired.
	Leases []SessionLease
	// Replayed reports that this is the result of an earlier request with the same idempotency key.
	Replayed bool
}

// SessionLease is one resource that a session holds.
type SessionLease struct {
	Resource string
	Token    Token
}

// CreateSessionRequest asks for a session.
type CreateSessionRequest struct {
	Holder string
	TTL    time.Duration
	Key    Key
	Caller Caller
}

// Check returns a CodeBadRequest error if a field is invalid.
func (r CreateSessionRequest) Check() error {
	return cmp.Or(CheckHolder("holder", r.Holder), CheckTTL("ttl_ms", r.TTL), r.Key.Check())
}

// RenewSessionRequest extends a session to now + TTL. It is also called a heartbeat.
type RenewSessionRequest struct {
	Session SessionID
	// TTL defaults to the session's TTL. It becomes the session's new TTL only if the renewal extends the deadline.
	TTL    time.Duration
	Caller Caller
}

// Check returns a CodeBadRequest error if a field is invalid.
func (r RenewSessionRequest) Check() error { return checkOptionalTTL(r.TTL) }

// EndSessionRequest ends a session with all its leases and waiters.
type EndSessionRequest struct {
	Session SessionID
	Key     Key
	Caller  Caller
}
