package client

import (
	"time"

	"github.com/highwater/highwater/client/internal/connect"
)

// UseTestClock makes c follow the clock of a synctest bubble, plus the time that the system was suspended.
func (c *Client) UseTestClock(suspended func() time.Duration) {
	c.clock = func() time.Duration { return wallClock() + suspended() }
}

// BatchAlways makes c behave as if other calls were in progress, so that any two calls can share a batch.
func (c *Client) BatchAlways() { c.calls.Add(maxUnbatched) }

// HoldBatches makes the next batch of each kind wait as long as it would behind a stuck request.
func (c *Client) HoldBatches() {
	for _, q := range []*batcher{&c.acquires, &c.renewals, &c.releases, &c.nexts} {
		q.mu.Lock()
		q.previous = make(chan struct{})
		q.mu.Unlock()
	}
}

// LimitWaits lets c have only n waits at the cluster.
func (c *Client) LimitWaits(n int) { c.room.capacity = n }

// RunInline makes c schedule attempts on a custom transport as it does on the default one.
func (c *Client) RunInline() { c.inline = true }

// UseNetwork makes c's default transport use a simulated network.
func (c *Client) UseNetwork(lookup connect.LookupFunc, dial connect.ConnectFunc) {
	c.router.dialer.UseNetwork(lookup, dial)
}

// Prefer makes c try an endpoint first.
func (c *Client) Prefer(endpoint int) { c.policy.Prefer(endpoint) }
