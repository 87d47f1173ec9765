package lease

import (
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// EventType identifies the kind of an event.
type EventType string

// The types of events.
const (
	EventGranted      EventType = "granted"
	EventReleased     EventType = "released"
	EventExpired      EventType = "expired"
	EventRevoked      EventType = "revoked"
	EventRestored     EventType = "restored"
	EventAbandoned    EventType = "abandoned"
	EventSessionEnded EventType = "session_ended"
	EventQueued       EventType = "queued"
	EventLeft         EventType = "left"
)

// EventTypes lists all event types.
var EventTypes = []EventType{
	EventGranted, EventReleased, EventExpired, EventRevoked, EventRestored,
	EventAbandoned, EventSessionEnded, EventQueued, EventLeft,
}

// MaxEvents is how many events are kept.
const MaxEvents = 100_000

// Generation is a random ID that changes when a cluster is formed or restored. An event stream cannot resume
// across generations.
type Generation [8]byte

// EventID is a position in the event stream, identical on all nodes. Its text form is GENERATION-INDEX-N, with
// the generation as 16 hexadecimal digits.
type EventID struct {
	Generation Generation
	Index      uint64 // the index of the log entry
	N          uint32 // the event's number within the entry, from 1; 0 is the position before the first event
}

func (id EventID) String() string {
	return fmt.Sprintf("%x-%d-%d", id.Generation[:], id.Index, id.N)
}

// ParseEventID parses the text form of an event ID. Errors name field.
func ParseEventID(field, s string) (EventID, error) {
	var id EventID
	parts := strings.Split(s, "-")
	if len(parts) == 3 && len(parts[0]) == 2*len(id.Generation) {
		_, err := hex.Decode(id.Generation[:], []byte(parts[0]))
		index, err2 := strconv.ParseUint(parts[1], 10, 64)
		n, err3 := strconv.ParseUint(parts[2], 10, 32)
		id.Index, id.N = index, uint32(n)
		if err == nil && err2 == nil && err3 == nil && id.String() == s {
			return id, nil
		}
	}
	return EventID{}, BadRequest(field, "must be an event ID (GENERATION-INDEX-N)")
}

// Event is a change to one resource's lease or queue.
type Event struct {
	ID       EventID
	Type     EventType
	Resource string
	Token    Token // zero for EventQueued and EventLeft
	Holder   string
	// At is the leader's wall-clock time (informational).
	At     time.Time
	Reason string // why a waiter left, or why the lease was revoked; may be empty
	// SupersededBy is the token that took over in the same log entry, or zero.
	SupersededBy Token
}
