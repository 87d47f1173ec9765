package history

import (
	"cmp"
	"strings"
	"time"

	"github.com/highwater/highwater/lease"
)

// maxEventLag is how long an open event stream may take to deliver an event, not counting the time in which the test
// machine was stalled. It is long enough for several injected faults in a row.
const maxEventLag = int64(30 * time.Second)

// checkEvents checks that every stream is ordered and complete, and that it agrees with the other streams and
// with the responses that clients received.
func checkEvents(x *index, rules Rules, f *findings) {
	streams, byID := map[string][]*Record{}, map[string]*Record{}
	for _, e := range x.events {
		streams[e.Client] = append(streams[e.Client], e)
		first := cmp.Or(byID[e.EventID], e)
		byID[e.EventID] = first
		if first.Event != e.Event || first.Name != e.Name || first.Token != e.Token || first.Holder != e.Holder {
			f.add("events", evidence{first, e}, "two different events have the ID %s", e.EventID)
		}
		checkEventContent(x, e, f)
	}
	for _, watch := range x.watches {
		events := streams[watch.Client]
		checkEventOrder(events, f)
		checkEventPairs(events, f)
		checkGrantsDelivered(x, watch, events, rules, f)
	}
}

// checkEventContent compares an event with the responses about its lease.
func checkEventContent(x *index, e *Record, f *findings) {
	g := x.byToken[e.Token]
	switch {
	case g == nil || e.Event == lease.EventRestored:
		// Skip an event about an unknown token, which has nothing to be compared with. Also skip an event of the type
		// "restored", because a restore can bring back a lease that has ended since the backup.
	case e.Holder != g.acquire.first.Holder:
		f.add("events", evidence{g.acquire.first, e}, "event names the wrong holder for token %d", e.Token)
	case e.Event == lease.EventGranted:
	case g.ending != "" && e.Event != g.ending:
		f.add("events", evidence{g.acquire.first, e}, "token %d was %s, not %s", e.Token, g.ending, e.Event)
	case g.known < g.until && e.Return < g.until:
		f.add("events", evidence{g.acquire.first, e}, "token %d was reported %s while it was held", e.Token, e.Event)
	}
}

// checkEventOrder checks that the IDs of a stream's events strictly increase, and that all have the same generation,
// the part of an ID that changes when the cluster is restored.
func checkEventOrder(events []*Record, f *findings) {
	var last lease.EventID
	for i, e := range events {
		id, err := lease.ParseEventID("event_id", e.EventID)
		if err != nil {
			f.add("history", evidence{e}, "%v", err)
			return
		}
		order := cmp.Or(cmp.Compare(id.Index, last.Index), cmp.Compare(id.N, last.N))
		if i > 0 && (id.Generation != last.Generation || order <= 0) {
			f.add("events", evidence{events[i-1], e}, "event %s was delivered after %s", id, last)
		}
		last = id
	}
}

// checkEventPairs checks that, for each resource, every grant is followed by its end before the next grant.
func checkEventPairs(events []*Record, f *findings) {
	latest := map[string]*Record{}
	for _, e := range events {
		if e.Token == 0 || e.Event == lease.EventRestored {
			continue
		}
		if before := latest[e.Name]; before != nil {
			held := before.Event == lease.EventGranted
			if held == (e.Event == lease.EventGranted) || held && e.Token != before.Token {
				f.add("events", evidence{before, e}, "an event on %q is missing between these two", e.Name)
			}
		}
		latest[e.Name] = e
	}
}

// checkGrantsDelivered checks that an event stream has delivered every grant that was requested after the stream began.
// A missing grant is a violation once the stream has delivered a larger token or, with rules.Availability, after
// maxEventLag.
func checkGrantsDelivered(x *index, watch *Record, events []*Record, rules Rules, f *findings) {
	delivered, largest := map[lease.Token]bool{}, lease.Token(0)
	for _, e := range events {
		if e.Event == lease.EventGranted {
			delivered[e.Token], largest = true, max(largest, e.Token)
		}
	}
	for token, g := range x.byToken {
		r := g.acquire.first
		if r.Invoke <= watch.Invoke || delivered[token] || !strings.HasPrefix(r.Name, watch.Name) {
			continue
		}
		late := watch.Return - g.known - maxEventLag
		if token < largest || rules.Availability && late > 0 && late > x.stalled(g.known, watch.Return) {
			f.add("events", evidence{watch, r}, "the grant of token %d was not delivered", token)
			return
		}
	}
}
