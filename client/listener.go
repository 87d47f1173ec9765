package client

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/lease"
)

// EventKind says what an [Event] reports. Its values suit a metric's label. Later versions may add kinds.
type EventKind string

const (
	// EventRetry means that a request is sent again, to Endpoint. Cause is nil if the previous attempt is still open.
	EventRetry EventKind = "retry"
	// EventFailover means that a request which began at another endpoint got its final response from Endpoint.
	EventFailover EventKind = "failover"
	// EventLateRenewal means that a held lease or session has only half of its TTL left.
	EventLateRenewal EventKind = "late-renewal"
	// EventLoss means that a held lease or session has ended against its holder's will. Cause is the cause of its
	// context.
	EventLoss EventKind = "loss"
)

// Event is a sign of trouble that the client reports to Config.Listener. For the cluster's events, see [Client.Events].
type Event struct {
	Kind      EventKind
	Endpoint  string          // the endpoint of a retry or a failover
	Resource  string          // the resource of a lease that is lost, or whose renewal is late
	Token     lease.Token     // the token of a lease that is lost, or whose renewal is late
	Session   lease.SessionID // the ID of a session that is lost, or whose renewal is late
	Remaining time.Duration   // for EventLateRenewal, the time until the lease or session expires
	Cause     error
	Dropped   int // how many events before this one were discarded because the listener was slow
}

// maxPendingEvents is how many events wait for a slow listener before the oldest is dropped.
const maxPendingEvents = 4096

// listener delivers events in order, on a goroutine that runs only while events are pending.
type listener struct {
	receive func(Event) // nil if the application has no listener; events are then discarded

	mu         sync.Mutex
	pending    []Event
	delivering bool
	warn       sync.Once
}

// notify queues an event for delivery. It never blocks.
func (l *listener) notify(e Event) {
	if l.receive == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.pending = append(l.pending, e); len(l.pending) > maxPendingEvents {
		l.pending[1].Dropped = l.pending[0].Dropped + 1
		l.pending = l.pending[1:]
	}
	if !l.delivering {
		l.delivering = true
		go func() {
			for e, ok := l.next(); ok; e, ok = l.next() {
				l.deliver(e)
			}
		}()
	}
}

// watch reports the loss of subject if that is why ctx ends. A cause that ctx inherits from parent does not count as a
// loss.
func (l *listener) watch(ctx, parent context.Context, subject Event) {
	if l.receive == nil {
		return
	}
	context.AfterFunc(ctx, func() {
		cause := context.Cause(ctx)
		if (isLost(cause) || errors.Is(cause, fence.ErrFenced)) && !errors.Is(context.Cause(parent), cause) {
			subject.Kind, subject.Cause = EventLoss, cause
			l.notify(subject)
		}
	})
}

// late returns a function that reports a late renewal of subject.
func (l *listener) late(subject Event) func(time.Duration) {
	return func(left time.Duration) {
		subject.Kind, subject.Remaining = EventLateRenewal, left
		l.notify(subject)
	}
}

func (l *listener) next() (e Event, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.pending) == 0 {
		l.pending, l.delivering = nil, false
		return e, false
	}
	e, l.pending = l.pending[0], l.pending[1:]
	return e, true
}

func (l *listener) deliver(e Event) {
	defer func() {
		if p := recover(); p != nil {
			l.warn.Do(func() { slog.Error("highwater: the listener panicked; further panics are not logged", "panic", p) })
		}
	}()
	l.receive(e)
}
