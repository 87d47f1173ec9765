package history

import (
	"slices"

	"github.com/highwater/highwater/lease"
)

// checkQueues checks that waiters are granted in order, that a free resource goes to its first waiter, and that no
// request is still queued after its response (invariant I6). It skips the requests that were retried, because a retry
// can move a request to the end of the queue.
func checkQueues(x *index, f *findings) {
	together := requestedTogether(x.records)
	shown := map[string][]span{} // by resource: the grants of waiters that were seen in its queue
	for i := range x.records {
		r := &x.records[i]
		// The reason "queued" means that the resource is free although someone waits for it. That proves a skipped
		// waiter only if this acquire did not wait itself, because a wait can time out just as the resource becomes
		// free.
		if r.Op == OpAcquire && r.Reason == lease.ReasonQueued && r.WaitMs == 0 && !together[r.Name] {
			f.add("queue", evidence{r}, "%q is free but was not granted to its waiter", r.Name)
		}
		if r.Op != OpQueue || r.Outcome != OK {
			continue
		}
		for _, holder := range r.Waiters {
			a := x.acquires[holder]
			if a != nil && a.attempts == 1 && !a.uncertain && a.first.Return < r.Invoke {
				f.add("I6", evidence{a.first, r}, "%q is still queued after its response", holder)
			}
		}
		for _, name := range x.queuedResources(r) {
			if last := checkQueueOrder(x, r, name, f); last != nil {
				shown[name] = append(shown[name], span{-1, r.Return, int64(last.token), int64(last.token), r})
			}
		}
	}
	for name, spans := range shown {
		for _, g := range x.grants[name] {
			spans = append(spans, span{g.acquire.first.Invoke, never, int64(g.token), int64(g.token), g.acquire.first})
		}
		checkIncreasing(spans, func(earlier, later span) {
			f.add("queue", evidence{earlier.record, later.record}, "token %d overtook an earlier waiter", later.first)
		})
	}
}

// requestedTogether returns the resources that were requested together with other resources, and their pools. Such a
// resource can be free while its first waiter waits for the others.
func requestedTogether(records []Record) map[string]bool {
	together := map[string]bool{}
	for i := range records {
		if r := &records[i]; r.Op == OpAcquire && len(r.With) > 0 {
			for _, name := range r.Names() {
				pool, _, _ := lease.SplitSlot(name)
				together[name], together[pool] = true, true
			}
		}
	}
	return together
}

// checkQueueOrder checks that no waiter in queue, a read of a wait queue, was granted the named resource ahead of an
// earlier waiter that had asked for it too. Of those waiters' grants, it returns the one with the largest token.
func checkQueueOrder(x *index, queue *Record, name string, f *findings) (last *grant) {
	for _, holder := range queue.Waiters {
		a := x.acquires[holder]
		if a == nil || a.attempts > 1 || a.grant == nil || !a.first.requests(name) {
			continue
		}
		if last == nil || a.grant.token > last.token {
			last = a.grant
		} else if last.token > a.grant.token && slices.Contains(a.grant.names(), name) {
			f.add("queue", evidence{queue, last.acquire.first, a.first}, "%q overtook an earlier waiter", holder)
		}
	}
	return last
}

// checkSessions checks I4 and I6: a session never expires early and never comes back.
func checkSessions(x *index, f *findings) {
	for _, sess := range x.sessions {
		for _, r := range sess.heartbeats {
			if r.Code == lease.CodeSessionLost && r.Return < sess.until {
				f.add("I4", evidence{sess.created, r}, "session was live until %d but reported lost", sess.until)
			}
			if r.Outcome == OK && sess.ended < r.Invoke {
				f.add("I6", evidence{sess.created, r}, "session ended by %d but was later renewed", sess.ended)
			}
		}
	}
}
