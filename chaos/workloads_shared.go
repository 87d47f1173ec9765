package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/lease"
)

const (
	sharers = 16
	// sharerInterval is how often the goroutines that share a client make their calls. They all start at the same
	// moment, so that the client batches the calls, and then rest, so that the history stays small.
	sharerInterval = 200 * time.Millisecond
	// detailGaveUp is the Detail of a record whose outcome is unknown because the workload chose a short deadline, not
	// because of a fault.
	detailGaveUp = "the caller gave up"
)

// sharer is one of the goroutines that share a client.
type sharer struct {
	worker
	client *client.Client
}

// sharedClient makes concurrent calls on one client. Each call is one record, however it was batched and retried.
func (w *worker) sharedClient(ctx context.Context) {
	w.withClient(ctx, nil, func(ctx context.Context, c *client.Client) {
		var all sync.WaitGroup
		began := time.Now()
		for i := range sharers {
			s := sharer{*w, c}
			s.number, s.random = i, rand.New(rand.NewPCG(w.random.Uint64(), 0))
			s.caller = NewCaller(fmt.Sprintf("%s.%d", w.caller.Name, i), w.caller.history)
			all.Go(func() {
				for ; ctx.Err() == nil; pause(ctx, sharerInterval-time.Since(began)%sharerInterval) {
					s.turn(ctx)
				}
			})
		}
		all.Wait()
	})
}

func (s *sharer) turn(ctx context.Context) {
	name, holder := s.own("shared_client"), s.caller.unique()
	if s.chance(3) {
		name = s.shared("shared_client")
	}
	grant := s.record(ctx, Record{Op: OpAcquire, Name: name, Holder: holder, TTLMs: s.ttl()})
	if grant.Outcome == OK {
		s.record(ctx, Record{Op: OpRenew, Name: name, Token: grant.Token})
		if release := (Record{Op: OpRelease, Name: name, Token: grant.Token}); s.record(ctx, release).Outcome != OK {
			s.record(ctx, release)
		}
	}
	s.record(ctx, Record{Op: OpNext, Name: s.shared(sequenceKind), Count: 1 + s.random.Int64N(5)})
}

// record makes a call and adds it to the history. It gives some calls a deadline of under 10 ms on purpose, so that
// they time out while they are queued or in flight.
func (s *sharer) record(ctx context.Context, r Record) Record {
	impatient := s.chance(20)
	if impatient {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Duration(s.random.Int64N(int64(10*time.Millisecond))))
		defer cancel()
	}
	h := s.caller.history
	r.Client, r.Invoke = s.caller.Name, h.Now()
	err := s.call(ctx, &r)
	r.Return, r.Outcome = h.Now(), OK
	if e, ok := errors.AsType[*lease.Error](err); ok {
		r.Outcome, r.Code, r.Reason, r.Detail, r.Replayed = Refused, e.Code, e.Reason, e.Detail, e.Replayed
		switch {
		case e.Code == lease.CodeOutcomeUnknown:
			r.Outcome, r.Cancelled = Unknown, ctx.Err() != nil
			if impatient {
				r.Detail = detailGaveUp
			}
		case e.Code == lease.CodeLeaseLost && e.Reason == "":
			// The client itself made this error, after discarding a success that arrived too late. The request may thus
			// have been applied.
			r.Outcome, r.Code = Unknown, ""
		case e.Code == lease.CodeLeaseHeld && !e.Replayed:
			r.HeldHolder, r.HeldToken, r.RemainingMs = e.Holder, e.CurrentToken, e.Remaining.Milliseconds()
		}
	}
	h.Add(r)
	return r
}

// call performs r and stores its response in it.
func (s *sharer) call(ctx context.Context, r *Record) error {
	switch r.Op {
	case OpAcquire:
		got, err := s.client.Acquire(ctx, lease.AcquireRequest{Resource: r.Name, Holder: r.Holder, TTL: s.load.TTL})
		r.Token, r.RemainingMs, r.Replayed = got.Token, got.Remaining.Milliseconds(), got.Replayed
		return err
	case OpRenew:
		got, err := s.client.Renew(ctx, lease.RenewRequest{Resource: r.Name, Token: r.Token})
		r.Answered, r.RemainingMs = got.Token, got.Remaining.Milliseconds()
		return err
	case OpRelease:
		return s.client.Release(ctx, lease.ReleaseRequest{Resource: r.Name, Token: r.Token})
	default:
		got, err := s.client.Next(ctx, lease.NextRequest{Name: r.Name, Count: int(r.Count)})
		r.First, r.Last = got.First, got.Last
		return err
	}
}
