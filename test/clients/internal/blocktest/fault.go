package blocktest

import (
	"fmt"
	"sync"
	"time"
)

type faultKind string

const (
	cutBefore    faultKind = "a cut before"      // the server does not get the request
	cutAfter     faultKind = "a cut after"       // the server has run the request, and the client gets no response
	cancellation faultKind = "a cancellation at" // the server has run the request, and the response is late
)

// fault happens at one round trip of a block. The zero value is no fault.
//
// Phase 0 precedes the body, each step is a phase, and the last phase follows the body. Round trips are numbered within
// their phase, so that a pool's occasional ping does not shift the number of the commit.
type fault struct {
	kind        faultKind
	phase, trip int
}

func (f fault) String() string {
	if f.kind == "" {
		return "no fault"
	}
	return fmt.Sprintf("%s round trip %d of phase %d", f.kind, f.trip, f.phase)
}

// trap follows one block, and tells the relay when the block's fault is due.
type trap struct {
	fault

	mu       sync.Mutex
	current  int    // the block's phase
	trips    int    // the round trips that have begun in the current phase
	request  string // the start of the request that met the fault, or ""
	onCancel func() // nil once the block has ended
}

func (p *trap) enter(phase int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.current, p.trips = phase, 0
}

// springs counts a request, and reports whether it meets the fault.
func (p *trap) springs(request []byte) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.trips++
	isDue := p.current == p.phase && p.trips == p.trip && p.request == ""
	if isDue {
		p.request = string(request[:min(len(request), 80)])
	}
	return isDue
}

func (p *trap) setCancel(cancel func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.onCancel = cancel
}

// cancel cancels the block, and delays the response. Whether the driver first notices the cancellation or the response,
// the outcome that the helper reports must be correct.
func (p *trap) cancel() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.onCancel != nil {
		p.onCancel()
		time.Sleep(latency)
	}
}

// disarm returns the request that met the fault, and the number of round trips in the last phase.
func (p *trap) disarm() (request string, trips int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.onCancel = nil
	return p.request, p.trips
}
