package client

import (
	"context"
	"net/http"
	"net/http/httptrace"
	"sync"
	"time"

	"github.com/highwater/highwater/client/internal/policy"
)

const (
	// searchAfter is how many writes a follower must have forwarded before the client probes its endpoints for the
	// leader. A program that makes fewer sends no probes.
	searchAfter = 4

	// The bounds of the pause between two searches of the endpoints for the same leader. The pause doubles each time,
	// because the searches may never succeed: the leader may be unreachable, or behind a load balancer.
	minSearchPause = time.Second
	maxSearchPause = time.Minute
)

// leaderSearch limits how often a client looks for the leader among its endpoints.
type leaderSearch struct {
	mu        sync.Mutex
	forwarded int    // writes that followers have forwarded since the last search for the leader
	leader    string // the node that the last search looked for
	began     time.Time
	pause     time.Duration
}

// due counts a write that a follower has forwarded to the node named leader. It reports whether the client should now
// search its endpoints for that node.
func (s *leaderSearch) due(leader string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if leader != s.leader {
		s.pause = 0
	}
	s.forwarded++
	if s.forwarded < searchAfter || time.Since(s.began) < s.pause {
		return false
	}
	s.forwarded, s.leader, s.began = 0, leader, time.Now()
	s.pause = min(max(2*s.pause, minSearchPause), maxSearchPause)
	return true
}

// followLeader tries to make later calls go straight to the leader, if the headers of a write's response show that a
// follower forwarded the write. It looks for the leader on the other routes in the background, so that no call is
// delayed if the client cannot reach the leader.
func (c *Client) followLeader(ctx context.Context, from *route, response http.Header) {
	leader := response.Get("Highwater-Leader")
	if leader == "" || leader == response.Get("Highwater-Node") || c.config.OneAttempt {
		return
	}
	// A call with an httptrace starts no search for the leader. The search's requests inherit the call's context values,
	// which a custom transport may need, and so would show up in the call's trace.
	if httptrace.ContextClientTrace(ctx) != nil || !c.search.due(leader) {
		return
	}
	for i, other := range c.routes() {
		if other != from {
			go c.probe(context.WithoutCancel(ctx), i, leader)
		}
	}
}

// probe sends a read to an endpoint and, if the node named leader responds, makes later calls begin there. The read is
// linearizable, so it also proves that the node has a quorum and accepts the API key.
func (c *Client) probe(ctx context.Context, endpoint int, leader string) {
	defer c.disconnectIfClosed()
	ctx, stop := c.untilClosed(ctx)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, policy.HedgeDelay)
	defer cancel()
	resp, failed := c.roundTrip(ctx, c.route(endpoint), get("/v1/cluster/floor"))
	if failed != nil {
		return
	}
	if _, err := readBody(resp); err == nil && resp.Header.Get("Highwater-Node") == leader {
		c.policy.Prefer(endpoint)
	}
}
