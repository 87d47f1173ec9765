package client

import (
	"container/list"
	"context"
	"net/http/httptrace"
	"sync"
	"time"
)

const (
	// maxSending is how many attempts of waiting acquires can be between their start and the writing of their request.
	maxSending = 4
	// maxPermitTime is the longest that an attempt counts toward maxSending. An attempt that takes longer to write its
	// request is waiting for a connection rather than for the CPU, so it need not hold up other attempts.
	maxPermitTime = 15 * time.Millisecond
)

// pacer limits how many attempts of waiting acquires, and of their withdrawals, start at once. Each attempt needs a
// permit, which it keeps until its request is written. A process can have thousands of waiting acquires. If they all
// started together while CPU time is short, they would delay renewals. They would also delay each other until all were
// resent to another endpoint, which would multiply the work.
//
// Renewals need no permit, and while a renewal is in progress, only one permit is given out. An acquire that is being
// resent goes before new acquires, so that it keeps its position in the cluster's queue.
type pacer struct {
	mu                sync.Mutex
	sending, renewals int
	continuing, fresh list.List // queues of *permit: for acquires that are being resent, and for new acquires
}

// permit is an attempt's permission to start.
type permit struct {
	pacer   *pacer
	ready   chan struct{} // closed when the permit is granted
	queue   *list.List    // nil once the permit is granted
	element *list.Element
	ended   bool
}

// join requests a permit for one attempt, which may start once the permit's ready channel is closed. continuing gives
// priority to an acquire that was sent before. The caller must call end, whether or not the permit was granted.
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

// use returns a context for the attempt that holds permit t. An HTTP request with that context gives up the permit as
// soon as the request is written, so that another attempt can start. The caller must call done when the attempt has
// finished.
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
