package fsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// waiting returns an acquire that waits, with request number n.
func waiting(resource string, n int) Acquire {
	return Acquire{
		Resources: []string{resource}, Holder: fmt.Sprint("w", n), TTL: 60_000, Wait: 60_000, Node: "n1",
		Request: lease.RequestID{0: 1, 14: byte(n >> 8), 15: byte(n)},
	}
}

func waitingForAll(n int, resources ...string) Acquire {
	a := waiting("", n)
	a.Resources = resources
	return a
}

func requestedBy(c lease.Caller, a Acquire) Acquire {
	a.Caller = c
	return a
}

func keyed(a Acquire, key string) Acquire {
	a.Key = lease.Key{Text: key, Payload: [16]byte{1}}
	return a
}

// Each limit on queues, sessions and idempotency keys names itself, refuses nothing else, and passes when there is
// room.
func TestLimitsOfWaiting(t *testing.T) {
	l := newLog(t, 0)
	l.limits.queue, l.limits.waiters, l.limits.sessions, l.limits.keys = 2, 3, 1, 2
	busy := func(c Command, text string) {
		t.Helper()
		if err := l.refused(0, c, lease.CodeTooBusy); !strings.Contains(err.Detail, text) || err.RetryAfter <= 0 {
			t.Errorf("got %+v", err)
		}
	}
	for _, name := range []string{"a", "b", "c"} {
		l.ok(0, acquire(name, 60_000))
	}
	for i, name := range []string{"a", "a", "b"} {
		if r := l.ok(0, waiting(name, i)); !r.Queued {
			t.Fatalf("%+v", r)
		}
	}
	busy(waiting("a", 3), "3 waiters")
	l.limits.waiters = 100
	busy(waiting("a", 3), "2 waiters of one resource is reached: a")
	several := waiting("c", 3)
	several.Resources = []string{"c", "a"}
	busy(several, "2 waiters of one resource is reached: a")
	if r := l.ok(0, waiting("b", 3)); !r.Queued || r.Position != 2 {
		t.Errorf("%+v", r)
	}

	session := func(n byte) CreateSession {
		return CreateSession{ID: lease.SessionID{n}, Holder: "s", TTL: 60_000}
	}
	l.ok(0, session(1))
	busy(session(2), "1 sessions")
	l.ok(0, session(1)) // the same one again
	l.ok(0, EndSession{ID: lease.SessionID{1}})
	l.ok(0, session(2))

	for i, key := range []string{"k1", "k2"} {
		l.ok(0, Next{Sequence: "s", Count: int64(i) + 1, Key: lease.Key{Text: key}})
	}
	busy(Next{Sequence: "s", Count: 1, Key: lease.Key{Text: "k3"}}, "2 idempotency keys")
	busy(keyed(waiting("d", 9), "k3"), "2 idempotency keys")
	if r := l.ok(0, Next{Sequence: "s", Count: 1, Key: lease.Key{Text: "k1"}}); !r.Range.Replayed {
		t.Errorf("%+v", r)
	}
	l.ok(0, Next{Sequence: "s", Count: 1})
	l.at(60_001)
	l.ok(60_001, Next{Sequence: "s", Count: 1, Key: lease.Key{Text: "k3"}})

	// A few keys can store large responses.
	l.limits.keys, l.limits.responses = 100, 10_000
	long := Batch{Key: lease.Key{Text: "long"}, Commands: slices.Repeat([]Command{Release{Resource: "x", Token: 1}}, lease.MaxOperations)}
	l.ok(60_001, long)
	busy(Next{Sequence: "s", Count: 1, Key: lease.Key{Text: "k4"}}, "MiB of stored responses")
	l.ok(60_001, long) // the same one again
	l.at(120_002)
	if l.usage.total.Responses != 0 {
		t.Errorf("%d bytes stay", l.usage.total.Responses)
	}
	l.ok(120_002, Next{Sequence: "s", Count: 1, Key: lease.Key{Text: "k4"}})
}

// Of 1,000 waiters, a release wakes only the first.
func TestReleaseWakesOneWaiter(t *testing.T) {
	l := newLog(t, 0)
	l.ok(0, acquire("a", 60_000))
	var all []Command
	for i := range 1000 {
		all = append(all, waiting("a", i))
	}
	l.at(0, all...)
	for i := range 3 {
		out, err := l.Apply(l.index+1, l.term, entryOf(l.term, 0, l.wall, Release{Resource: "a", Token: lease.Token(i) + 1}))
		if err != nil || len(out.Settled) != 1 || out.Settled[0].Request != waiting("a", i).Request || out.Settled[0].Result.Lease.Token != lease.Token(i)+2 {
			t.Fatalf("%+v, %v", out, err)
		}
	}
}

// Everything with the same deadline expires in one entry, in order.
func TestManyExpireAtOnce(t *testing.T) {
	l := newLog(t, 0)
	const n = 2000
	var all []Command
	for i := range n {
		all = append(all, acquire(fmt.Sprint("r", i), 5000))
	}
	l.at(0, all...)
	l.ok(1, acquire("other", 60_000))
	l.at(5001)
	if i := l.Info(); i.Leases != 1 {
		t.Errorf("%d leases", i.Leases)
	}
	a := l.Query(Events{After: lease.EventID{Generation: l.generation}, Types: []lease.EventType{lease.EventExpired}, Limit: n + 1})
	if len(a.Events) != n || a.Events[0].Token != 1 || a.Events[n-1].Token != n {
		t.Errorf("%d events", len(a.Events))
	}
}

// No record or index entry remains after leases and waiters have gone, however they ended.
func TestEndedLeasesAndWaitersLeaveNothing(t *testing.T) {
	l := newLog(t, 0)
	l.limits.history, l.limits.events = 0, 0
	id := lease.SessionID{7}
	l.ok(0, CreateSession{ID: id, Holder: "s", TTL: 60_000, Key: lease.Key{Text: "session"}})
	onSession := func(a Acquire) Acquire { a.TTL, a.Session = 0, id; return a }
	first := l.ok(0, keyed(waiting("a", 0), "k0")).Lease
	l.ok(0, onSession(waiting("b", 1)))
	l.ok(0, keyed(waiting("a", 2), "k2"))            // will be granted
	l.ok(0, onSession(keyed(waiting("a", 3), "k3"))) // leaves with its session
	l.ok(0, waiting("a", 4))                         // is abandoned
	l.ok(0, keyed(waiting("a", 5), "k5"))            // is abandoned and never retried
	several := keyed(waiting("a", 6), "k6")          // times out
	several.Resources, several.Wait = []string{"a", "b", "c"}, 5000
	l.ok(0, several)
	delayed := acquire("d", 1000) // expires, and has a lock delay
	delayed.LockDelay = 1000
	l.ok(0, delayed)
	l.ok(0, Next{Sequence: "s", Count: 1, Key: lease.Key{Text: "k8"}})
	l.ok(0, Batch{Commands: []Command{acquire("e", 1000)}, Key: lease.Key{Text: "k9"}})

	l.ok(1, Release{Resource: "a", Token: first.Token})
	l.ok(2, Abandon{Request: waiting("a", 4).Request})
	l.ok(2, Abandon{Request: waiting("a", 5).Request})
	l.ok(3, EndSession{ID: id, Key: lease.Key{Text: "k10"}})
	l.at(5001)
	l.at(60_010)
	l.at(200_000)
	if l.leases.byToken.Len()+l.sessions.Len()+l.delays.Len()+l.waiters.Len()+
		l.keys.len()+l.history.len()+l.events.len() != 0 {
		t.Errorf("what stays is %d leases, %d sessions, %d delays, %d waiters, %d keys, %d of history, %d events",
			l.leases.byToken.Len(), l.sessions.Len(), l.delays.Len(), l.waiters.Len(),
			l.keys.len(), l.history.len(), l.events.len())
	}
	for name, n := range map[string]int{
		"leases": l.leases.resources(), "requests": l.requests.Len(), "queues": l.queues.Len(),
		"lengths": l.queueLengths.Len(), "members": l.members.Len(),
		"byToken": l.history.byToken.Len(), "latest": l.history.latest.Len(),
		"leaseEnds": l.leases.byDeadline.Len(), "sessionEnds": l.sessionExpiries.Len(),
		"delayEnds": l.delayExpiries.Len(), "waitEnds": l.waitExpiries.Len(), "keyEnds": l.keys.byExpiry.Len(),
	} {
		if n != 0 {
			t.Errorf("%s has %d", name, n)
		}
	}
}

// Tokens that leave the history are forgotten, and new tokens continue above them.
func TestHistoryAgesOut(t *testing.T) {
	l := newLog(t, 0)
	l.limits.history = 2
	for i := range 4 {
		l.ok(0, acquire("a", 60_000))
		l.ok(0, Release{Resource: "a", Token: lease.Token(i) + 1})
	}
	for token, want := range map[lease.Token]lease.TokenState{1: lease.StateForgotten, 2: lease.StateForgotten, 3: lease.StateReleased, 4: lease.StateReleased} {
		if got := l.Query(GetToken{token}).Token.State; got != want {
			t.Errorf("token %d is %s", token, got)
		}
	}
	l.ok(0, Release{Resource: "a", Token: 4}) // repeated
	if err := l.refused(0, Release{Resource: "a", Token: 1}, lease.CodeLeaseLost); err.Reason != lease.ReasonForgotten {
		t.Errorf("%+v", err)
	}
	if got := l.ok(0, acquire("a", 60_000)).Lease.Token; got != 5 {
		t.Errorf("token %d", got)
	}
}

// During a lock delay, the error gives the reason and the time left. A zero delay blocks nothing.
func TestLockDelayBlocksGrantsAndSaysWhy(t *testing.T) {
	l := newLog(t, 0)
	l.ok(0, acquire("a", 1000))
	l.at(1001)
	l.ok(1001, acquire("a", 1000))
	delayed := acquire("b", 1000)
	delayed.LockDelay = 5000
	l.ok(1001, delayed)
	l.at(2002)
	if err := l.refused(3000, acquire("b", 1000), lease.CodeLeaseHeld); err.Reason != lease.ReasonLockDelay || err.Remaining != 4002*time.Millisecond || err.Holder != "" {
		t.Errorf("%+v", err)
	}
	l.ok(7003, delayed)
	l.ok(7003, Release{Resource: "b", Token: l.counter}) // by its holder: no delay
	l.ok(7003, acquire("b", 1000))
}

// After the floor is raised, the rate limit allows at least a second's worth of tokens, and all that it allowed before.
func TestRaisedFloorLeavesRoom(t *testing.T) {
	for _, at := range []int64{0, 1, 999, 5000} {
		for floor := lease.Token(1); floor < 3<<21; floor += 65_521 {
			l := newLog(t, 0)
			l.at(at)
			before := l.ceilingAt(at + 1001)
			l.ok(at, RaiseFloor{AtLeast: floor, Delay: 1001})
			if now := max(at, l.grantsFrom); l.ceilingAt(now)-l.counter < lease.TokensPerSecond || l.ceilingAt(at+1001) < before {
				t.Fatalf("at %d, raised to %d: up to %d from %d on; before it was %d at %d", at, floor, l.ceilingAt(now), now, before, at+1001)
			}
		}
	}
}

// If a session expires together with the lease that it waits for, the next waiter gets the grant.
func TestSessionEndsWithTheLease(t *testing.T) {
	l := newLog(t, 0)
	id := lease.SessionID{7}
	l.ok(0, CreateSession{ID: id, Holder: "s", TTL: 5000})
	l.ok(0, acquire("a", 5000))
	dead := waiting("a", 1)
	dead.TTL, dead.Session = 0, id
	l.ok(0, dead)
	l.ok(0, waiting("a", 2))
	l.at(5001)
	if got := l.Query(GetLease{"a"}); got.Err != nil || got.Leases[0].Holder != "w2" || got.Leases[0].Token != 2 {
		t.Errorf("%+v", got)
	}
}

// A waiter that a limit blocks is not overtaken, and is granted when the limit passes. Until then, entries do not scan
// the queues for it.
func TestStalledWaiterIsNotOvertaken(t *testing.T) {
	l := newLog(t, 0)
	l.limits.leases = 2
	first, other := l.ok(0, acquire("a", 60_000)).Lease, l.ok(0, acquire("c", 60_000)).Lease
	both := waiting("a", 1)
	both.Resources = []string{"a", "b"}
	l.ok(0, both)
	l.ok(10, Release{Resource: "a", Token: first.Token})
	l.ok(20, Release{Resource: "c", Token: other.Token})
	l.at(999)
	if !l.stalled || l.refused(999, acquire("a", 1000), lease.CodeLeaseHeld).Reason != lease.ReasonQueued {
		t.Error("it was looked for in the same second, or overtaken")
	}
	l.at(1000)
	if got := l.Query(GetLease{"b"}); got.Err != nil || got.Leases[0].Holder != "w1" || l.stalled {
		t.Errorf("%+v", got)
	}
}

// A session lists only its first leases, and a page of large sessions ends early. That bounds the cost of a heartbeat
// and the size of a response.
func TestSessionsOfManyLeases(t *testing.T) {
	testkit.SkipIfShort(t, "takes over a second")
	l := newLog(t, 0)
	const sessions = maxPageLeases/lease.MaxSessionLeases + 1
	for i := range byte(sessions) {
		id := lease.SessionID{i + 1}
		all := []Command{CreateSession{ID: id, Holder: "s", TTL: 60_000}}
		for k := range lease.MaxSessionLeases {
			a := acquire(fmt.Sprintf("%d/%04d", i, k), 0)
			a.Session = id
			all = append(all, a)
		}
		if _, err := l.Apply(l.index+1, l.term, entryOf(l.term, 0, l.wall, all...)); err != nil {
			t.Fatal(err)
		}
	}
	last := acquire("0/more", 0)
	last.Session = lease.SessionID{1}
	token := l.ok(0, last).Lease.Token
	if got := l.ok(0, RenewSession{ID: last.Session}).Session.Leases; len(got) != lease.MaxSessionLeases || got[999].Resource != "0/0999" {
		t.Errorf("%d leases, the last %+v", len(got), got[len(got)-1])
	}
	page := l.Query(ListSessions{lease.Page{Limit: 100}, lease.Caller{Operate: true}})
	if len(page.Sessions) != sessions-1 || !page.More {
		t.Errorf("%d sessions, more: %v", len(page.Sessions), page.More)
	}
	page = l.Query(ListSessions{lease.Page{Limit: 100, After: page.Sessions[sessions-2].ID.String()}, lease.Caller{Operate: true}})
	if len(page.Sessions) != 1 || page.More {
		t.Errorf("%d sessions, more: %v", len(page.Sessions), page.More)
	}
	// Ending the session ends all of them.
	l.ok(0, EndSession{ID: last.Session})
	if got := l.Query(GetToken{token}).Token.State; got != lease.StateSessionEnded || l.Info().Leases != (sessions-1)*lease.MaxSessionLeases {
		t.Errorf("%s, %d leases", got, l.Info().Leases)
	}
}

// A node resends a client's retry if the leader fails before it responds. A client that saw no mark would count the
// whole TTL from its retry, and so outlast the lease.
func TestResentRetryIsMarkedAsReplayed(t *testing.T) {
	several := keyed(waiting("a", 1), "k")
	several.Resources = []string{"a", "b"}
	slot := keyed(waiting("a", 1), "k")
	slot.Limit = 2
	for name, c := range map[string]struct {
		first  Acquire
		queues bool
	}{
		"one resource":      {first: keyed(waiting("a", 1), "k")},
		"several resources": {first: several},
		"a slot":            {first: slot},
		"from the queue":    {first: keyed(waiting("a", 1), "k"), queues: true},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLog(t, 0)
			l.ok(0, RaiseLevel{levelPools})
			if c.queues {
				held := l.ok(0, acquire("a", 60_000)).Lease
				l.ok(0, c.first)
				l.ok(0, Release{Resource: "a", Token: held.Token})
			} else if got := l.ok(0, c.first).Lease; got.Token == 0 || got.Replayed {
				t.Fatalf("the first attempt got %+v", got)
			}
			token := l.Info().LastToken
			retry := c.first
			retry.Request, retry.Node = lease.RequestID{2}, "n2"
			for _, attempt := range []string{"the client's retry", "the node's repetition of it"} {
				if got := l.ok(40_000, retry).Lease; got.Token != token || !got.Replayed || got.Remaining != 20*time.Second {
					t.Errorf("%s got %+v", attempt, got)
				}
			}
		})
	}
}

// A stored refusal is updated to the present, and marked as replayed.
func TestReplayedRefusalIsBroughtUpToDate(t *testing.T) {
	l := newLog(t, 0)
	held := acquire("a", 60_000)
	held.LockDelay = 60_000
	token := l.ok(0, held).Lease.Token
	again := keyed(acquire("a", 1000), "k")
	again.Request = lease.RequestID{1}
	several := keyed(acquire("b", 1000), "k2")
	several.Resources, several.Request = []string{"b", "a"}, lease.RequestID{2}
	l.at(1000, again, several)
	said := func(now int64, remaining time.Duration) {
		t.Helper()
		for _, r := range l.at(now, again, several) {
			if r.Err == nil || r.Err.Code != lease.CodeLeaseHeld || !r.Err.Replayed || r.Err.CurrentToken != token || r.Err.Remaining != remaining {
				t.Errorf("%+v", r.Err)
			}
			if len(r.Err.BlockedBy) > 0 && r.Err.BlockedBy[0].Remaining != remaining {
				t.Errorf("%+v", r.Err.BlockedBy)
			}
		}
	}
	said(11_000, 49*time.Second)
	l.ok(20_000, Renew{Resource: "a", Token: token})
	said(21_000, 59*time.Second)
	l.ok(22_000, Revoke{Resource: "a"})
	said(22_000, 0)

	delayed := keyed(acquire("a", 1000), "k3")
	delayed.Request = lease.RequestID{3}
	l.at(23_000, delayed)
	if r := l.at(25_000, delayed)[0]; r.Err == nil || r.Err.Reason != lease.ReasonLockDelay || r.Err.Remaining != 57*time.Second || !r.Err.Replayed {
		t.Errorf("%+v", r.Err)
	}
}

func TestSettledWaitNamesTheNodeOfItsRequest(t *testing.T) {
	l := newLog(t, 0)
	first, retry := waiting("a", 1), waiting("a", 2)
	first.Key, first.Node = textKey("k"), "n1"
	retry.Key, retry.Node = textKey("k"), "n2"
	l.at(0, acquire("a", 1000), first)
	out, err := l.Apply(l.index+1, 1, entryOf(1, 0, 0, retry, Release{Resource: "a", Token: 1}))
	if got := out.Settled; err != nil || len(got) != 2 || got[0].Node != "n1" || got[1].Node != "n2" {
		t.Errorf("settled %+v, %v", got, err)
	}
}

func TestWaiterMustBeFirstInEveryQueue(t *testing.T) {
	l := newPoolLog(t)
	first := waitingForAll(3, "a", "b")
	l.want(0, do(waiting("a", 1), waiting("c", 2), first, waitingForAll(4, "b", "c"), Release{Resource: "c", Token: 2}),
		"w1 a #1", "w2 c #2", "waits", "waits", "ok")
	l.want(0, do(Abandon{first.Request}), "ok", "then held 1m0s", "then w4 b #3")
}

// The order is that of released versions. It is stored in the events, so replicas must agree on it.
func TestExhaustedTokensEndEveryWaitInAFixedOrder(t *testing.T) {
	for _, c := range []struct {
		waiters []Command
		want    []byte
	}{
		{do(waiting("p/0", 1), waiting("p/0", 2), waiting("p/1", 3)), []byte{1, 3, 2}},
		{do(waiting("p/0", 1), inPool(1, 2), inPool(2, 3), inPool(1, 4)), []byte{1, 2, 3, 4}},
	} {
		l := newLog(t, lease.MaxToken-1)
		l.at(0, append(do(RaiseLevel{levelPools}, waitingForAll(0, "p/0", "p/1")), c.waiters...)...)
		out, err := l.Apply(l.index+1, 1, entryOf(1, 0, 0, releaseSlot(0, lease.MaxToken)))
		var got []byte
		for _, s := range out.Settled {
			if describe(s.Result) == string(lease.CodeTokensExhausted) {
				got = append(got, s.Request[15])
			}
		}
		if err != nil || !slices.Equal(got, c.want) {
			t.Errorf("the release rejected waiters %v, %v; want %v", got, err, c.want)
		}
	}
}

func TestPlacesReportWhatBecameOfEachWait(t *testing.T) {
	l := newLog(t, 0)
	var requests []lease.RequestID
	for n := range 7 {
		l.ok(0, waiting("a", n))
		requests = append(requests, waiting("a", n).Request)
	}
	l.at(0, Revoke{Resource: "a"}, Revoke{Resource: "a"}, Revoke{Resource: "a"})
	got := l.Query(Places{requests[2:]}).Places
	if got[0].Lost == nil || got[1].Granted.Token != 4 || got[3].Waits == nil || got[3].Waits.Position != 2 {
		t.Errorf("Places = %+v, want a lost lease, token 4, and positions 1 to 3", got)
	}
}
