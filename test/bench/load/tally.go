package load

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"sync"
	"time"
)

// Tally counts the results of a running task.
type Tally struct {
	cancel context.CancelFunc
	done   chan struct{}
	err    error // set before done closes

	mu     sync.Mutex
	counts map[Result]float64
}

// StartTask returns once the task has reported OK a number of times. The caller must then call [Tally.Stop].
func StartTask(ctx context.Context, task Task, successes int) (*Tally, error) {
	ctx, cancel := context.WithCancel(ctx)
	t := &Tally{cancel: cancel, done: make(chan struct{}), counts: map[Result]float64{}}
	go func() {
		defer close(t.done)
		defer cancel()
		err := task(ctx, func(r Result) {
			t.mu.Lock()
			defer t.mu.Unlock()
			t.counts[r]++
		})
		if ctx.Err() == nil {
			t.err = cmp.Or(err, errors.New("the task ended early"))
		}
	}()
	for seen, since := 0.0, time.Now(); seen < float64(successes); {
		if !Sleep(ctx, 10*time.Millisecond) || time.Since(since) > patience {
			return nil, cmp.Or(t.Stop(), errSilent)
		}
		if now := t.Counts()[OK]; now > seen {
			seen, since = now, time.Now()
		}
	}
	return t, nil
}

// Counts returns the results so far. They mean nothing after [Tally.Stop].
func (t *Tally) Counts() map[Result]float64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.counts)
}

// Rate observes the task for d, and returns its successes per second.
func (t *Tally) Rate(ctx context.Context, d time.Duration) float64 {
	before, began := t.Counts()[OK], time.Now()
	Sleep(ctx, d)
	return (t.Counts()[OK] - before) / time.Since(began).Seconds()
}

// Stop ends the task, and returns an error if it had failed.
func (t *Tally) Stop() error {
	t.cancel()
	<-t.done
	return t.err
}
