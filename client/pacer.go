package client

import (
	"container/list"
	"context"
	"net/http/httptrace"
	"sync"
	"time"
)

const (
	// maxSending is how many attempts the pacer lets start before any of them has written its request.
	maxSending = 4
	// maxPermitTime is how long an attempt counts toward maxSending at most. An attempt that takes longer is waiting for a
	// connection rather than for the CPU.
	maxPermitTime = 15 * time.Millisecond
)

// pacer limits how fast the attempts of waiting acquires and of their withdrawals start, because a process can have
// thousands. An attempt needs a permit, which lasts until its request is written. Started together in a process that is
// short of CPU time, the attempts would delay renewals. They would also delay each other until all were resent to
// another endpoint, which would multiply the work.
//
// Renewals are not paced, and while one is in progress, only one attempt has a permit. Attempts that continue a wait go
// before new waits, so that a waiter keeps its place.
type pacer struct {
	mu                sync.Mutex
	sending, renewals int
	continuing, fresh list.List // of *permit
}

// permit is an attempt's permission to start.
type permit struct {
	pacer   *pacer
	ready   chan struct{} // closed when the permit is granted
	queue   *list.List    // nil once the permit is granted
	element *list.Element
	ended   bool
}

// join queues for a permit. The caller must end the permit, whether or not it has come.
func (p *pacer) join(continuing bool) *permit {
	p.mu.Lock()
	defer p.mu.Unlock()
	t := &permit{pacer: p, ready: make(chan struct{}), queue: &p.fresh}
	if continuing {
		t.queue = &p.continuing
	}
	t.element = t.queue.PushBack(t)
	p.grantPermits()
	return t
}

// addRenewals changes the number of renewals in progress.
func (p *pacer) addRenewals(n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.renewals += n
	p.grantPermits()
}

func (p *pacer) grantPermits() {
	limit := maxSending
	if p.renewals > 0 {
		limit = 1
	}
	for _, queue := range [...]*list.List{&p.continuing, &p.fresh} {
		for p.sending < limit && queue.Len() > 0 {
			t := queue.Remove(queue.Front()).(*permit)
			t.queue = nil
			p.sending++
			close(t.ready)
		}
	}
}

// isGranted reports whether the attempt may start.
func (t *permit) isGranted() bool {
	select {
	case <-t.ready:
		return true
	default:
		return false
	}
}

// use returns the context for the attempt, which ends the permit once the request is written. The caller must call done
// when the attempt has returned.
func (t *permit) use(ctx context.Context) (_ context.Context, done func()) {
	timer := time.AfterFunc(maxPermitTime, t.end)
	done = func() {
		timer.Stop()
		t.end()
	}
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		WroteRequest: func(httptrace.WroteRequestInfo) { done() },
	}), done
}

// end gives up the permit. It may be called more than once, and on nil.
func (t *permit) end() {
	if t == nil {
		return
	}
	p := t.pacer
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case t.ended:
	case t.queue != nil:
		t.queue.Remove(t.element)
	default:
		p.sending--
		p.grantPermits()
	}
	t.ended = true
}
