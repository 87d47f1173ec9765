package load

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// patience is how long a service may stay silent before its run fails.
const patience = 30 * time.Second

var errSilent = errors.New("no response within " + patience.String())

// Run is a set of workers, each with one operation in flight. The first failure stops them all.
type Run struct {
	ctx       context.Context
	fail      context.CancelCauseFunc
	clients   []Client
	name      string // of the lease or sequence that the workers share
	highest   mark
	latencies atomic.Pointer[histogram]
	completed atomic.Int64
	onNext    atomic.Pointer[func()] // called once, by the worker that next completes an operation
	stopping  atomic.Bool
	workers   sync.WaitGroup
}

// Sample describes the operations that completed in an interval.
type Sample struct {
	Operations int64
	Rate       float64 // per second
	P50, P99   time.Duration
}

// Start distributes workers over the clients. The caller must call [Run.Stop].
func Start(ctx context.Context, work Workload, workers int, clients []Client) *Run {
	r := &Run{clients: clients, name: newName()}
	r.ctx, r.fail = context.WithCancelCause(ctx)
	r.latencies.Store(new(histogram))
	for i := range workers {
		r.workers.Go(func() {
			if err := work(r.ctx, r, clients[i%len(clients)]); err != nil {
				r.fail(err)
			}
		})
	}
	return r
}

func (r *Run) repeat(operation func(i int) error) error {
	for i := 0; !r.stopping.Load(); i++ {
		began := time.Now()
		if err := operation(i); err != nil {
			return err
		}
		r.latencies.Load().add(time.Since(began))
		r.completed.Add(1)
		if f := r.onNext.Load(); f != nil && r.onNext.CompareAndSwap(f, nil) {
			(*f)()
		}
	}
	return nil
}

// Measure observes the run for d, or for a multiple of d if no operation completes sooner.
// It returns early if the run fails; [Run.Stop] reports why.
func (r *Run) Measure(d time.Duration) Sample {
	h, began := new(histogram), time.Now()
	r.latencies.Store(h)
	for r.sleep(d) && h.count() == 0 {
		if time.Since(began) > patience {
			r.fail(errSilent)
		}
	}
	r.latencies.Store(new(histogram))
	return h.sample(time.Since(began).Seconds())
}

// Settle waits for d, and until the run has completed a number of operations.
func (r *Run) Settle(d time.Duration, operations int64) {
	r.sleep(d)
	for r.completed.Load() < operations && !r.Failed() {
		r.switchHistogram(new(histogram))
	}
}

// MeasureAligned is like [Run.Measure], but the interval begins and ends when an operation completes. A few slow
// operations then give an exact rate, where a fixed interval would round their number.
func (r *Run) MeasureAligned(d time.Duration) Sample {
	h := new(histogram)
	began := r.switchHistogram(h)
	r.sleep(d)
	return h.sample(r.switchHistogram(new(histogram)).Sub(began).Seconds())
}

// switchHistogram waits for an operation to complete, returns that time, and has the later ones recorded in h.
func (r *Run) switchHistogram(h *histogram) time.Time {
	switched := make(chan time.Time, 1)
	r.onNext.Store(new(func() {
		r.latencies.Store(h)
		switched <- time.Now()
	}))
	select {
	case at := <-switched:
		return at
	case <-time.After(patience):
		r.fail(errSilent)
	case <-r.ctx.Done():
	}
	return time.Now()
}

// Summarize describes operations that were timed elsewhere. The latencies and their interval are in seconds.
func Summarize(latencies []float64, interval float64) Sample {
	h := new(histogram)
	for _, seconds := range latencies {
		h.add(time.Duration(max(seconds, 0) * float64(time.Second)))
	}
	return h.sample(interval)
}

func (r *Run) sleep(d time.Duration) (completed bool) {
	select {
	case <-time.After(d):
		return true
	case <-r.ctx.Done():
		return false
	}
}

// Failed reports whether an operation failed or the run's context is done.
func (r *Run) Failed() bool { return r.ctx.Err() != nil }

// Stop lets the operations in flight finish, closes the clients and returns the first failure.
func (r *Run) Stop() error {
	r.stopping.Store(true)
	finished := errors.New("finished")
	go func() {
		r.workers.Wait()
		r.fail(finished)
	}()
	if r.sleep(patience) {
		r.fail(errSilent)
	}
	Close(r.clients)
	if err := context.Cause(r.ctx); err != finished {
		return err
	}
	return nil
}

// Close closes the clients that are not nil. It does so concurrently, because closing a session takes a commit.
func Close(clients []Client) {
	var closing sync.WaitGroup
	for _, c := range clients {
		if c != nil {
			closing.Go(c.Close)
		}
	}
	closing.Wait()
}
