package load

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
)

// attemptLimit bounds an operation during an outage. Each gets between half and all of it, at random: otherwise the
// workers whose requests the fault lost would retry in step, and round the outage up to a multiple of the limit.
const attemptLimit = 200 * time.Millisecond

// Fault is what [Outage] does to a cluster.
type Fault struct {
	Inject func()
	// Clear, if set, is called after the outage, and must release the clients that wait for a frozen node.
	Clear func()
	// Allowance is added to the limit of each operation, on a network that needs it.
	Allowance time.Duration
}

// Outage runs a worker per client, and injects the fault once grants have run for lead. It returns the time from then
// until the first grant that was requested after Inject returned, which no response already on its way can be.
// Failed requests are expected, but tokens must increase. It closes the clients.
func Outage(ctx context.Context, clients []Client, lead time.Duration, fault Fault) (time.Duration, error) {
	var injected atomic.Bool
	recovered := make(chan time.Time, 1)
	markRecovered := sync.OnceFunc(func() { recovered <- time.Now() })
	serving := make(chan struct{})
	markServing := sync.OnceFunc(func() { close(serving) })
	cycle := func(ctx context.Context, r *Run, c Client) error {
		ctx, cancel := context.WithTimeout(ctx, fault.Allowance+attemptLimit-rand.N(attemptLimit/2))
		defer cancel()
		afterFault, floor := injected.Load(), r.highest.Load()
		l, err := c.Acquire(ctx, newName())
		if err != nil {
			r.sleep(time.Millisecond) // a client that fails at once must not starve the servers
			return nil
		}
		if afterFault {
			markRecovered()
		}
		markServing()
		if err := r.highest.observe(l.Token, floor); err != nil {
			return err
		}
		if !injected.Load() { // a later release would only delay the grant that ends the outage
			_ = c.Release(ctx, l) // the name is not used again
		}
		return nil
	}
	work := func(ctx context.Context, r *Run, c Client) error {
		return r.repeat(func(int) error { return cycle(ctx, r, c) })
	}

	r := Start(ctx, work, len(clients), clients)
	// A new cluster delays its first grant, which is not part of the outage.
	select {
	case <-serving:
	case <-time.After(patience):
		r.fail(errSilent)
	case <-r.ctx.Done():
	}
	r.sleep(lead)
	began := time.Now()
	fault.Inject()
	injected.Store(true)
	var outage time.Duration
	select {
	case granted := <-recovered:
		outage = granted.Sub(began)
	case <-time.After(patience):
		r.fail(errSilent)
	case <-r.ctx.Done():
	}
	if fault.Clear != nil {
		fault.Clear()
	}
	return outage, r.Stop()
}
