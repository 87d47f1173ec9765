package client

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/highwater/highwater/client/internal/policy"
	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/lease"
)

// Election chooses one leader among an application's processes. The leader is the holder of a lease, and the other
// candidates wait in its queue.
type Election struct {
	client   *Client
	resource string
}

// Candidate describes a process that campaigns in an election.
type Candidate struct {
	// ID names the process. It becomes the lease's holder.
	ID string
	// Address tells observers where to reach the process. It is optional, and is stored in the lease's metadata as
	// {"address": "..."}.
	Address string
	// TTL is how long a crashed leader keeps the leadership. Zero means [lease.DefaultTTL].
	TTL time.Duration
	// Seal, if set, is a guard that sees the leader's token before Campaign returns; see [Client.Hold].
	Seal fence.Sealer
	// MaxHold, if not zero, ends the leadership once that much time has passed since the election or the latest call of
	// [Held.Progress]. A leader whose loop hangs is then replaced within a TTL.
	MaxHold time.Duration
}

// Leader is an elected candidate. The zero value means that there is no leader.
type Leader struct {
	ID      string
	Address string
	// Token is the fencing token. Each leader's token is larger than its predecessor's.
	Token lease.Token
}

// Leadership is the lease of an elected candidate. The leader may act until its Context ends.
type Leadership struct{ *Held }

// Resign passes the leadership to the next candidate. It is the same as Close.
func (l *Leadership) Resign() error { return l.Close() }

type leaderMetadata struct {
	Address string `json:"address,omitzero"`
}

// Election returns the election held on the named resource.
func (c *Client) Election(resource string) *Election { return &Election{c, resource} }

// Campaign blocks until the candidate is elected, waiting out any outage. If ctx ends first, the candidate leaves
// the queue. The leadership's context derives from ctx, and the caller must call Resign.
func (e *Election) Campaign(ctx context.Context, candidate Candidate) (*Leadership, error) {
	metadata, err := encode("address", leaderMetadata{candidate.Address})
	if err != nil {
		return nil, err
	}
	for {
		held, err := e.client.Hold(ctx, lease.AcquireRequest{
			Resource: e.resource, Holder: candidate.ID, TTL: candidate.TTL, Metadata: metadata, Wait: WaitForever,
			Seal: candidate.Seal, MaxHold: candidate.MaxHold,
		})
		switch {
		case err == nil:
			return &Leadership{held}, nil
		case ctx.Err() != nil, e.client.closed(),
			!isTransient(err) && !isLost(err) && !errors.Is(err, lease.ErrLeaseHeld):
			return nil, err
		}
		if err := e.client.pause(ctx, maxBackoff); err != nil {
			return nil, err
		}
	}
}

// Leader returns the current leader, or [lease.ErrNotHeld] if there is none.
func (e *Election) Leader(ctx context.Context) (Leader, error) {
	l, err := e.client.Get(ctx, e.resource)
	if err != nil {
		return Leader{}, err
	}
	metadata, _ := decode[leaderMetadata](l.Metadata) // a holder that did not campaign has no address
	return Leader{ID: l.Holder, Address: metadata.Address, Token: l.Token}, nil
}

// Observe yields the current leader and then each change, with the zero Leader while there is none. It skips leaders
// that were replaced before it could read them. Once it has yielded a value, it waits out any outage.
// An error, such as ctx's, ends the iteration.
func (e *Election) Observe(ctx context.Context) iter.Seq2[Leader, error] {
	return func(yield func(Leader, error) bool) {
		var last *Leader
		report := func() error {
			leader, err := e.Leader(ctx)
			if err != nil && !errors.Is(err, lease.ErrNotHeld) {
				return err
			}
			if (last == nil || *last != leader) && !yield(leader, nil) {
				return errStopped
			}
			last = &leader
			return nil
		}
		for {
			switch err := e.watch(ctx, report); {
			case err == errStopped:
				return
			case last == nil, !isTransient(err) && !errors.Is(err, lease.ErrEventsGone):
				yield(Leader{}, err)
				return
			}
			sleep(ctx, policy.MinDelay)
		}
	}
}

// watch calls report once the event stream is open, and after each change of the lease's holder. It returns the first
// error of report or of the stream.
func (e *Election) watch(ctx context.Context, report func() error) (failed error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	changed := func(lease.EventID) {
		if failed = report(); failed != nil {
			cancel()
		}
	}
	for event, err := range e.client.Events(ctx, EventsRequest{Prefix: e.resource}, changed) {
		switch {
		case failed != nil:
			return failed
		case err != nil:
			return err
		case event.Resource == e.resource && event.Token != 0:
			changed(event.ID)
		}
	}
	return failed
}
