package wire

import (
	"time"

	"github.com/highwater/highwater/lease"
)

// Event is the data of one server-sent event. Its type and ID travel in the SSE fields "event" and "id".
type Event struct {
	Resource     string      `json:"resource"`
	Token        lease.Token `json:"token,omitzero"` // absent in the events "queued" and "left", which are about waiters
	Holder       string      `json:"holder"`
	At           Time        `json:"at"`
	Reason       string      `json:"reason,omitzero"`
	SupersededBy lease.Token `json:"superseded_by,omitzero"`
}

// FromEvent converts an event to the data of a server-sent event, which omits the event's type and ID.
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
