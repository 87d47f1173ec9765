package peer

import (
	"context"
	"sync"
	"time"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/internal/quorum"
)

// contact is the outcome of the latest queries of a member.
type contact struct {
	outcome
	since time.Time // the start of the unbroken series of queries with this outcome
	asked time.Time // when the latest query began
}

// outcome is the result of one query. The zero value is an error other than a timeout.
type outcome struct {
	timedOut, responded bool
	run                 string // identifies the process that responded; changes when the member restarts
}

// noteOutcome records the outcome of a query, unless a later query has overtaken it.
func (p *Monitor) noteOutcome(m member.Member, asked time.Time, o outcome) {
	p.mu.Lock()
	defer p.mu.Unlock()
	c, known := p.contacts[m.ID]
	if asked.Before(c.asked) {
		return
	}
	if !known || c.outcome != o {
		c.since = time.Now()
		if o.timedOut {
			c.since = asked
		}
	}
	c.outcome, c.asked = o, asked
	p.contacts[m.ID] = c
}

// Survey queries members now, and returns the statuses of those that respond, by node ID. members includes this node.
//
// It waits for at most timeout. If a member did not respond to earlier queries either, and a majority has responded
// now, the time for which that member has already been silent counts toward the timeout. So a member that is down
// delays only one survey, not every survey.
func (p *Monitor) Survey(ctx context.Context, members member.List, timeout time.Duration) map[string]Status {
	asked := time.Now()
	var queries sync.WaitGroup
	defer queries.Wait()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	pending := members.Without(p.network.cfg.Identity().NodeID)
	finished := make(chan string, len(pending))
	for _, m := range pending {
		queries.Go(func() {
			p.query(ctx, m, asked)
			finished <- m.ID
		})
	}
	for len(pending) > 0 {
		var overdue <-chan time.Time
		if responded := p.AllSince(members, asked); len(responded)+1 >= quorum.Of(len(members)) {
			if since := p.silentSince(pending, responded); since.Before(asked) {
				overdue = time.After(timeout - time.Since(since))
			}
		}
		select {
		case id := <-finished:
			pending = pending.Without(id)
		case <-overdue:
			pending = nil
		}
	}
	return p.AllSince(members, asked)
}

// silentSince returns the time since which two things have been true: every query of the members in pending has timed
// out, and every member in responded has responded without restarting. It returns the current time if either is not
// true of the latest queries.
func (p *Monitor) silentSince(pending member.List, responded map[string]Status) (since time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	want := map[string]outcome{}
	for id, s := range responded {
		want[id] = outcome{responded: true, run: s.Run}
	}
	for _, m := range pending {
		want[m.ID] = outcome{timedOut: true}
	}
	for id, o := range want {
		if c := p.contacts[id]; c.outcome != o {
			return time.Now()
		} else if c.since.After(since) {
			since = c.since
		}
	}
	return since
}
