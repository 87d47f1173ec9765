// Package policy decides when and where a client sends the attempts of a call. It does no I/O and reads no clock: every
// now is the time since an arbitrary origin.
//
// clients/writing-a-client.md states the rules, and clients/testdata/retries.json defines them for all clients.
package policy

import (
	"math"
	"sync"
	"time"
)

// Never is the time of something that does not happen, and the timeout of a call that has no time limit.
const Never time.Duration = math.MaxInt64

const (
	// slowResponse is the latency from which a response counts as slow.
	slowResponse = 250 * time.Millisecond
	// fullBudget is the size of the client's retry budget. A call that fails takes one unit for each attempt after its
	// first, and a call that gets a final response returns one unit. While the budget is empty, reads and ordinary writes
	// are retried more slowly.
	fullBudget = 10
	// forgetAfter is how long after its last update the measured latency is forgotten, or the retry budget is refilled.
	forgetAfter = 30 * time.Second
	// probeInterval applies while the client refuses writes because responses take longer than their deadlines allow.
	// Once per interval, one such write is sent anyway, to find out whether the cluster is fast again.
	probeInterval = 500 * time.Millisecond
	// staleAfter is how long after the last write the measured latency is trusted. After that, Admit no longer refuses a
	// write because of a slowdown that may have ended.
	staleAfter = 4 * time.Second
)

// Cluster holds what the calls of one client share: the preferred endpoint, the measured latency and the retry budget.
// It is safe for concurrent use.
type Cluster struct {
	random func() float64
	// listed is how many endpoints the user has configured, which have the lowest numbers. Higher numbers are additional
	// IP addresses of the same host names, and may all belong to one load balancer.
	listed int

	mu        sync.Mutex
	endpoints int
	preferred int
	health    health
	// slowSince is when responses became slow, or Never if they are fast. During a long slowdown, recheck occasionally
	// lets a call try another endpoint early, and then resets slowSince to start the wait for the next such call.
	slowSince time.Duration
	sampled   time.Duration // when the latency last changed
	charged   time.Duration // when a failed call last took from the retry budget
	lastWrite time.Duration // when an attempt of a write last began
	// lastProbe is when the client last sent a write that would probably miss its deadline, to find out whether the
	// cluster is fast again. It is reset once that write, or a later call, gets a final response.
	lastProbe time.Duration
}

type health struct {
	latency time.Duration // the recent peak of the latency, which decays with each response
	// sustained is the latency during a lasting slowdown, and otherwise zero. A slowdown counts as lasting once a write
	// that began after a slow response is slow too. A single leader election does not cause that, because it delays only
	// the writes that are already in flight.
	sustained time.Duration
	budget    int
}

// NewCluster returns the state of a new client. random returns numbers in [0, 1).
func NewCluster(endpoints int, random func() float64) *Cluster {
	return &Cluster{
		listed: endpoints, endpoints: endpoints, random: random, health: health{budget: fullBudget},
		slowSince: Never, lastProbe: -probeInterval,
	}
}

// Resize changes the number of endpoints. A call in progress may still name an endpoint that is gone.
func (c *Cluster) Resize(endpoints int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.endpoints, c.preferred = endpoints, c.preferred%endpoints
}

func (c *Cluster) size() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.endpoints
}

// Preferred returns the endpoint at which calls begin.
func (c *Cluster) Preferred() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.preferred
}

// Prefer makes calls begin at endpoint.
func (c *Cluster) Prefer(endpoint int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.preferred = endpoint % c.endpoints
}

// Avoid makes calls begin at the next endpoint, if they now begin at the given endpoint.
func (c *Cluster) Avoid(endpoint int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.preferred == endpoint {
		c.preferred = (endpoint + 1) % c.endpoints
	}
}

// Admit reports whether a call of kind Write is worth sending. queued is how long the call has waited inside the
// client, and left is how much longer its caller will wait.
func (c *Cluster) Admit(now, queued, left time.Duration) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.forget(now)
	if left < min(queued, 2*c.health.latency) {
		return false
	}
	if left < c.health.sustained && now-max(c.lastWrite, c.sampled) >= staleAfter {
		c.health.sustained = 0
	}
	return left >= c.health.sustained || now-c.lastProbe >= probeInterval
}

// Sustained returns the measured latency during a lasting slowdown, and otherwise zero. A slowdown counts as lasting
// once a write that began after a slow response is slow too.
func (c *Cluster) Sustained(now time.Duration) time.Duration { return c.current(now).sustained }

func (c *Cluster) current(now time.Duration) health {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.forget(now)
	return c.health
}

func (c *Cluster) forget(now time.Duration) {
	if now-c.sampled >= forgetAfter {
		c.health.latency, c.health.sustained, c.slowSince = 0, 0, Never
	}
	if now-c.charged >= forgetAfter {
		c.health.budget = fullBudget
	}
}

// wrote records that an attempt of a write has begun. hopeless means that the write has less time left than responses
// are taking. A hopeless write is a probe of whether the cluster is fast again, and postpones the next probe. Other
// writes do not count as probes: they may be slow because they are large, which says nothing about a small write.
func (c *Cluster) wrote(now time.Duration, hopeless bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastWrite = now
	if hopeless {
		c.lastProbe = now
	}
}

// recheck reports whether the next call should ignore the high measured latency, and try another endpoint after the
// usual short delay. That shows whether only the preferred endpoint is slow. During a slowdown, recheck reports true
// once per forgetAfter.
func (c *Cluster) recheck(now time.Duration) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	due := now-c.slowSince >= forgetAfter
	if due {
		c.slowSince = now
	}
	return due
}

// sample updates the measured latency with an attempt that began at sent, and has just got a final response.
func (c *Cluster) sample(now, sent time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.forget(now)
	c.sampled = now
	if sent >= c.lastProbe {
		c.lastProbe = -probeInterval
	}
	h, took := &c.health, now-sent
	if took < slowResponse {
		h.latency, h.sustained, c.slowSince = took, 0, Never
		return
	}
	if sent >= c.slowSince {
		h.sustained = min(took, h.latency)
	}
	h.latency, c.slowSince = max(took, (3*h.latency+took)/4), min(c.slowSince, now)
}

func (c *Cluster) refund() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.health.budget = min(c.health.budget+1, fullBudget)
}

func (c *Cluster) charge(now time.Duration, attempts int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.forget(now)
	c.health.budget, c.charged = max(c.health.budget-attempts, 0), now
}
