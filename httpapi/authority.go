package httpapi

import (
	"context"
	"io"
	"time"

	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/lease"
)

// Authority executes requests. Its errors are a *lease.Error or the context's; any other error counts as an internal
// error with an unknown outcome.
//
// A read with stale set uses local state, and also returns that state's maximum age. Other reads are linearizable,
// and return an age of zero. replayed reports that a result is that of an earlier request with the same idempotency
// key.
//
// The interface is frozen, because a new method would break its implementations. A newer operation declares an
// interface of its own, like [SequenceDeleter].
type Authority interface {
	// Acquire grants free resources, waits for them for up to r.Wait, or refuses them as held. Cancelling ctx means
	// that the client has disconnected, and gives up its queue position or a grant from the queue.
	Acquire(ctx context.Context, r lease.AcquireRequest) (lease.Lease, error)
	// Renew extends a lease. It never creates or shortens one.
	Renew(ctx context.Context, r lease.RenewRequest) (lease.Lease, error)
	// Release ends a lease at its holder's request.
	Release(ctx context.Context, r lease.ReleaseRequest) error
	// Revoke ends a lease at an operator's request, and returns its token.
	Revoke(ctx context.Context, r lease.RevokeRequest) (_ lease.Token, replayed bool, _ error)
	// Batch executes many operations in one log entry, and returns a result for each. They succeed or fail
	// independently, but an invalid operation fails the whole batch.
	Batch(ctx context.Context, r lease.BatchRequest) ([]lease.OperationResult, error)
	// CreateSession creates a session, a TTL that many leases can share.
	CreateSession(ctx context.Context, r lease.CreateSessionRequest) (lease.Session, error)
	// RenewSession extends a session, and with it the session's leases.
	RenewSession(ctx context.Context, r lease.RenewSessionRequest) (lease.Session, error)
	// EndSession ends a session with its leases and waiters.
	EndSession(ctx context.Context, r lease.EndSessionRequest) (replayed bool, _ error)
	// StartSequence sets the next value of a new or frozen sequence. created is false if the sequence already existed,
	// and was frozen by a restore or a recovery.
	StartSequence(ctx context.Context, r lease.StartRequest) (_ lease.Sequence, created bool, _ error)
	// Next allocates the next values of a sequence, and creates it at its first use.
	Next(ctx context.Context, r lease.NextRequest) (lease.Range, error)
	// GetLease returns the live lease on a resource, or lease.ErrNotHeld.
	GetLease(ctx context.Context, resource string, stale bool) (lease.Lease, time.Duration, error)
	// ListLeases returns a page of the live leases, sorted by resource, and whether more follow.
	ListLeases(ctx context.Context, p lease.Page, stale bool) ([]lease.Lease, bool, time.Duration, error)
	// GetQueue returns the waiters of a resource in order of arrival.
	GetQueue(ctx context.Context, resource string, stale bool) ([]lease.Waiter, time.Duration, error)
	// GetSession returns a live session, or lease.ErrSessionLost.
	GetSession(ctx context.Context, id lease.SessionID, stale bool) (lease.Session, time.Duration, error)
	// ListSessions returns a page of the sessions that the caller may use, sorted by ID, and whether more follow.
	ListSessions(ctx context.Context, p lease.Page, caller lease.Caller, stale bool) (
		[]lease.Session, bool, time.Duration, error)
	// GetToken returns the history of a token, or lease.ErrTokenUnknown.
	GetToken(ctx context.Context, t lease.Token, stale bool) (lease.TokenInfo, time.Duration, error)
	// GetSequence returns a sequence, or lease.ErrSequenceUnknown.
	GetSequence(ctx context.Context, name string, stale bool) (lease.Sequence, time.Duration, error)
	// ListSequences returns a page of the sequences, sorted by name, and whether more follow.
	ListSequences(ctx context.Context, p lease.Page, stale bool) ([]lease.Sequence, bool, time.Duration, error)
	// GetFloor returns the token floor.
	GetFloor(ctx context.Context) (lease.Floor, error)
	// RaiseFloor makes new tokens exceed r.AtLeast. It returns once the cluster is granting leases again.
	RaiseFloor(ctx context.Context, r lease.FloorRequest) (lease.Floor, error)
	// AddNode adds a member, and returns the cluster's ID.
	AddNode(ctx context.Context, n wire.AddNode) (clusterID string, err error)
	// RemoveNode removes a member.
	RemoveNode(ctx context.Context, id string) error
	// MoveLeader transfers leadership to the node with the ID to, or to any other node if to is empty. It returns once
	// that node leads.
	MoveLeader(ctx context.Context, to string) error
	// Backup writes the state to w. An error that occurs before the transfer begins leaves w untouched.
	Backup(ctx context.Context, w io.Writer, stale bool) error
	// Restore merges a backup's token counter, sequences and history into the state. If refused, it changes nothing.
	Restore(ctx context.Context, file io.Reader, r lease.RestoreRequest) (lease.Restored, error)
	// Position returns the event ID from which a stream would see only the events that this node has yet to apply.
	Position() (lease.EventID, error)
	// Events returns up to limit events after a position, filtered by resource prefix and, if any are given, by
	// types. It also returns the position to resume from, and a channel that is closed when there may be more.
	Events(after lease.EventID, prefix string, types []lease.EventType, limit int) (
		events []lease.Event, next lease.EventID, more <-chan struct{}, err error)
	// Names returns the IDs of this node and of the leader, or "" if unknown. Every response calls it.
	Names() (node, leader string)
	// Ready returns why the node cannot serve, or nil if it knows a leader, has caught up and has a healthy disk.
	Ready() error
}

// callMethod turns a method of [Authority], or of an interface that extends it, into an operation's call. It refuses
// the request if the authority lacks that interface.
func callMethod[I, Req, Res any](method func(I, context.Context, Req) (Res, error)) func(*request, Req) (Res, error) {
	return func(q *request, r Req) (res Res, err error) {
		authority, ok := q.api.authority.(I)
		if !ok {
			return res, &lease.Error{Code: lease.CodeRefused, Detail: "this server does not support the operation"}
		}
		return method(authority, q.Context(), r)
	}
}
