package chaos

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/lease"
)

// The workloads in this file use package client, with its retries and failover, as an application does.

// holdTTL is the shortest TTL that is promised to survive the failure of one node.
const holdTTL = 3 * time.Second

// withClient creates a client, and calls use with it repeatedly until ctx ends. A client's endpoints are fixed. So when
// a node changes its address, withClient cancels the running call of use, and continues with a new client. If transport
// is nil, the client uses its default HTTP client.
func (w *worker) withClient(ctx context.Context, transport *http.Client, use func(context.Context, *client.Client)) {
	for ctx.Err() == nil {
		endpoints := w.load.Endpoints()
		first := w.number % len(endpoints)
		c, err := client.New(client.Config{
			Endpoints: slices.Concat(endpoints[first:], endpoints[:first]),
			APIKey:    w.load.APIKey, TLS: w.load.TLS, HTTP: transport, RetryFor: w.load.Timeout,
		})
		if err != nil {
			return // no client could be created; Check later reports that the workload did nothing
		}
		current, moved := context.WithCancel(ctx)
		go func() {
			defer moved()
			for ctx.Err() == nil && slices.Equal(endpoints, w.load.Endpoints()) {
				pause(ctx, 100*time.Millisecond)
			}
		}()
		for ; current.Err() == nil; pause(current, failureDelay) {
			use(current, c)
		}
	}
}

// blackHole is a transport that can swallow requests.
type blackHole struct {
	http.RoundTripper
	active atomic.Bool
}

func (b *blackHole) RoundTrip(r *http.Request) (*http.Response, error) {
	if b.active.Load() {
		<-r.Context().Done()
	}
	return b.RoundTripper.RoundTrip(r)
}

// holds competes with one other worker for a lease that the Go client renews in the background. Some leases are
// revoked. One worker in three loses its network while it holds the lease, so that the lease expires and passes to its
// competitor.
func (w *worker) holds(ctx context.Context) {
	network := &blackHole{RoundTripper: w.caller.http.Transport}
	var transport *http.Client
	if w.number%3 == 0 {
		transport = &http.Client{Transport: network}
	} else if w.number == 1 {
		// Let worker 0 get the lease first. It loses its network, so even a short run has a lease that expires.
		pause(ctx, holdTTL/3)
	}
	name := fmt.Sprintf("%sholds/%d", w.load.Prefix, w.number/2)
	w.withClient(ctx, transport, func(ctx context.Context, c *client.Client) {
		w.recordHold(ctx, c, name, func(held *client.Held) (isolated bool) {
			work := 2 * holdTTL
			switch {
			case transport != nil:
				isolated = true
				network.active.Store(true)
			case w.chance(6):
				w.do(ctx, Record{Op: OpRevoke, Name: name, Token: held.Token()})
			default:
				work = time.Duration(w.random.Int64N(int64(3 * holdTTL)))
			}
			pause(held.Context(), work)
			if isolated {
				held.Detach()
				network.active.Store(false)
			}
			return isolated
		})
	})
}

// steadyHolders is the number of clients that run holdSteadily. Each begins at another endpoint.
const steadyHolders = 3

// holdSteadily keeps a lease for as long as it can, so that every long outage shows as a lost lease. The "holds"
// workload cannot ensure that, because its clients keep their leases only briefly.
func (w *worker) holdSteadily(ctx context.Context) {
	w.withClient(ctx, nil, func(ctx context.Context, c *client.Client) {
		w.recordHold(ctx, c, w.own("steady"), func(held *client.Held) bool {
			<-held.Context().Done()
			return false
		})
	})
}

// recordHold acquires a lease that the client renews in the background, and keeps it while work runs. It adds to the
// history the interval in which the lease's context was not yet cancelled.
func (w *worker) recordHold(ctx context.Context, c *client.Client, name string, work func(*client.Held) (isolated bool)) {
	h := w.caller.history
	r := Record{
		Client: w.caller.Name, Op: OpHold, Name: name,
		Holder: w.caller.unique(), TTLMs: holdTTL.Milliseconds(), Invoke: h.Now(), Outcome: OK,
	}
	held, err := c.Hold(ctx, lease.AcquireRequest{Resource: r.Name, Holder: r.Holder, TTL: holdTTL, Wait: time.Minute})
	if err != nil {
		return // no lease was granted, so there is nothing to record
	}
	r.Token, r.LiveFrom = held.Token(), h.Now()
	var sampling sync.WaitGroup
	sampling.Go(func() {
		// Read the clock before checking the lease's context, so that LiveUntil is a time at which the context was
		// certainly not yet cancelled.
		for r.Return = h.Now(); held.Context().Err() == nil; r.Return = h.Now() {
			r.LiveUntil = r.Return
			pause(held.Context(), 10*time.Millisecond)
		}
	})
	r.Isolated = work(held)
	_ = held.Close() // a lease that cannot be released expires
	sampling.Wait()
	if cause := context.Cause(held.Context()); errors.Is(cause, lease.ErrLeaseLost) {
		r.Code, r.Detail = lease.CodeLeaseLost, cause.Error()
	}
	h.Add(r)
}

// events follows the cluster's event stream for the resources of all workloads. It records one stream in the history
// across all reconnections, until a restore of the cluster ends that stream.
func (w *worker) events(ctx context.Context) {
	h := w.caller.history
	request := client.EventsRequest{Prefix: w.load.Prefix}
	var watch *Record
	begin := func(from lease.EventID) {
		if watch == nil {
			watch = &Record{Client: w.caller.unique(), Op: OpWatch, Name: request.Prefix, Invoke: h.Now(), Outcome: OK}
			request.After = from
		}
	}
	end := func(err error) {
		if watch != nil {
			watch.Return, watch.Detail = h.Now(), err.Error()
			h.Add(*watch)
		}
		watch, request.After = nil, lease.EventID{}
	}
	w.withClient(ctx, nil, func(ctx context.Context, c *client.Client) {
		for e, err := range c.Events(ctx, request, begin) {
			if errors.Is(err, lease.ErrEventsGone) {
				end(err)
			}
			if err != nil {
				return
			}
			request.After = e.ID
			now := h.Now()
			h.Add(Record{
				Client: watch.Client, Op: OpEvent, Name: e.Resource, Invoke: now, Return: now, Outcome: OK,
				Event: e.Type, EventID: e.ID.String(), Token: e.Token, Holder: e.Holder,
			})
		}
	})
	end(ctx.Err())
}
