package fsm

import (
	"bytes"
	"fmt"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/highwater/highwater/lease"
)

// poolLog continues from a snapshot after every entry, as a restarted node or a new leader would.
type poolLog struct{ *testLog }

func newPoolLog(t *testing.T) poolLog {
	l := poolLog{newLog(t, 0)}
	l.ok(0, RaiseLevel{levelPools})
	return l
}

// want applies an entry, and compares its results and then its settled waits with descriptions.
func (l poolLog) want(now int64, commands []Command, want ...string) {
	l.t.Helper()
	out, err := l.Apply(l.index+1, 1, entryOf(1, now, 0, commands...))
	if err != nil {
		l.t.Fatal(err)
	}
	var got []string
	for _, r := range out.Results {
		got = append(got, describe(r))
	}
	for _, s := range out.Settled {
		got = append(got, "then "+describe(s.Result))
	}
	if !slices.Equal(got, want) {
		l.t.Fatalf("at %d: got %q, want %q", now, got, want)
	}
	checkIndexes(l.t, l.State)
	if l.State, err = ReadSnapshot(bytes.NewReader(bytesOf(l.t, l.State))); err != nil {
		l.t.Fatal(err)
	}
}

func describe(r Result) string {
	switch {
	case r.Err != nil && r.Err.Code == lease.CodeLeaseHeld:
		return fmt.Sprint(r.Err.Reason, " ", r.Err.Remaining)
	case r.Err != nil:
		return string(r.Err.Code)
	case r.Queued:
		return "waits"
	case r.Lease.Token != 0:
		return fmt.Sprint(r.Lease.Holder, " ", r.Lease.Resource, " #", int64(r.Lease.Token))
	}
	return "ok"
}

func do(commands ...Command) []Command { return commands }

// inPool is request n for a slot of pool p.
func inPool(limit int32, n int) Acquire {
	a := waiting("p", n)
	a.Limit = limit
	return a
}

func noWait(a Acquire) Acquire {
	a.Wait = 0
	return a
}

func releaseSlot(number int, token lease.Token) Release {
	return Release{Resource: lease.SlotName("p", number), Token: token}
}

func TestPoolNeverExceedsItsLimit(t *testing.T) {
	l := newPoolLog(t)
	l.want(0, do(noWait(inPool(2, 1)), noWait(inPool(2, 2)), noWait(inPool(2, 3))), "w1 p/0 #1", "w2 p/1 #2", "held 0s")
	l.want(0, do(releaseSlot(0, 1), releaseSlot(0, 1), inPool(2, 4), inPool(2, 5)), "ok", "ok", "w4 p/0 #3", "waits")
	l.want(0, do(releaseSlot(0, 1)), "ok") // late, and frees nothing
	l.want(0, do(waiting("p", 6)), "w6 p #4")
	l.want(0, do(noWait(inPool(2, 6))), "held 0s") // its lease on p is no slot
}

func TestPoolServesInOrderOfArrival(t *testing.T) {
	l := newPoolLog(t)
	l.want(0, do(inPool(2, 1), inPool(2, 2), inPool(1, 3), waiting("p/1", 4), inPool(2, 5), waiting("p/0", 6)),
		"w1 p/0 #1", "w2 p/1 #2", "waits", "waits", "waits", "waits")
	if q := l.Query(GetQueue{"p"}).Waiters; len(q) != 2 || q[0].Limit != 1 || q[1].Limit != 2 {
		t.Errorf("the queue is %+v", q)
	}
	l.want(0, do(inPool(3, 7)), "w7 p/2 #3") // beyond the limits of those that wait
	l.want(0, do(releaseSlot(1, 2)), "ok", "then w4 p/1 #4")
	l.want(0, do(releaseSlot(1, 4)), "ok", "then w5 p/1 #5")
	l.want(0, do(releaseSlot(0, 1)), "ok", "then w3 p/0 #6")
	l.want(0, do(releaseSlot(0, 6)), "ok", "then w6 p/0 #7")
}

func TestExpiredSlotsReachLiveWaitersOnly(t *testing.T) {
	l := newPoolLog(t)
	first, second, onSession := inPool(2, 1), inPool(2, 2), inPool(2, 3)
	first.TTL, second.TTL, onSession.TTL, onSession.Session = 1000, 1000, 0, goldenSession
	l.ok(0, CreateSession{ID: goldenSession, Holder: "s", TTL: 1000})
	l.want(0, do(first, second, onSession, inPool(2, 4), inPool(2, 5), inPool(2, 6), Abandon{inPool(2, 4).Request}),
		"w1 p/0 #1", "w2 p/1 #2", "waits", "waits", "waits", "waits", "ok", "then held 0s")
	l.want(1001, nil, "then session-lost", "then w5 p/0 #3", "then w6 p/1 #4")
	l.want(1001, do(Abandon{inPool(2, 5).Request}, noWait(inPool(2, 7))), "ok", "w7 p/0 #5")
}

func TestRetryGetsTheSameSlot(t *testing.T) {
	l := newPoolLog(t)
	l.want(0, do(inPool(9, 1), inPool(9, 2), keyed(inPool(9, 3), "k")), "w1 p/0 #1", "w2 p/1 #2", "w3 p/2 #3")
	l.want(0, do(releaseSlot(0, 1), inPool(9, 2), keyed(inPool(9, 4), "k")), "ok", "w2 p/1 #2", "w3 p/2 #3")
	batch := Batch{Commands: do(noWait(inPool(9, 5)), noWait(inPool(9, 6))), Key: lease.Key{Text: "b"}}
	for range 2 {
		if r := l.ok(0, batch).Batch; describe(r[0]) != "w5 p/0 #4" || describe(r[1]) != "w6 p/3 #5" {
			t.Errorf("got %+v", r)
		}
	}
	retry := keyed(inPool(9, 4), "k")
	l.want(0, do(Abandon{retry.Request}, retry, releaseSlot(2, 3), retry), "ok", "w3 p/2 #3", "ok", "lease-lost")
}

func TestNeitherReadersNorWritersStarve(t *testing.T) {
	l := newPoolLog(t)
	writer := func(n int) Acquire {
		a := waiting("", n)
		a.Resources = []string{"p/0", "p/1", "p/2"}
		return a
	}
	l.want(0, do(inPool(3, 1), writer(2), noWait(inPool(3, 9)), inPool(3, 3), inPool(3, 4), writer(5), inPool(3, 6)),
		"w1 p/0 #1", "waits", "queued 0s", "waits", "waits", "waits", "waits")
	l.want(0, do(releaseSlot(0, 1)), "ok", "then w2 p/0 #2")
	l.want(0, do(releaseSlot(0, 2)), "ok", "then w3 p/0 #3", "then w4 p/1 #4")
	l.want(0, do(releaseSlot(0, 3), releaseSlot(1, 4)), "ok", "ok", "then w5 p/0 #5")
	l.want(0, do(releaseSlot(0, 5)), "ok", "then w6 p/0 #6")
}

func TestPoolIgnoresTheWaitersOfOtherNames(t *testing.T) {
	l := newPoolLog(t)
	for i, name := range []string{"o", "o", "q", "q"} { // a holder and a waiter, sorted before and after p
		a := waiting(name, 10+i)
		a.Limit = 1
		l.ok(0, a)
	}
	l.want(0, do(inPool(1, 1), inPool(1, 2), releaseSlot(0, 3)), "w1 p/0 #3", "waits", "ok", "then w2 p/0 #4")
}

func TestPoolWaiterGetsNoSlotThatIsStillTaken(t *testing.T) {
	l := newPoolLog(t)
	direct := waiting("p/0", 3)
	l.want(0, do(holding("p/0", 1), inPool(1, 2), direct, Abandon{direct.Request}),
		"w1 p/0 #1", "waits", "waits", "ok", "then held 1s")
	l.want(0, do(releaseSlot(0, 1)), "ok")
	l.want(5001, nil, "then w2 p/0 #2")
}

func TestStalledPoolWaiterIsNotOvertaken(t *testing.T) {
	stalled := func() poolLog {
		l := newPoolLog(t)
		l.want(0, do(inPool(1, 1), inPool(1, 2), waiting("a", 3)), "w1 p/0 #1", "waits", "w3 a #2")
		l.limits.leases = 0 // for one entry, because snapshots have no limits
		l.want(0, do(releaseSlot(0, 1)), "ok")
		return l
	}
	l := stalled()
	l.want(0, do(noWait(waiting("p/0", 4))), "queued 0s")
	l.want(1000, nil, "then w2 p/0 #3")

	l = stalled()
	l.want(0, do(waitingForAll(4, "a", "p/0"), Release{Resource: "a", Token: 2}), "waits", "ok")
	l.want(0, do(Abandon{inPool(1, 2).Request}), "ok", "then queued 0s", "then w4 a #3")
}

func TestLargePoolReusesItsLowestFreeSlot(t *testing.T) {
	l := newPoolLog(t)
	take := Acquire{Resources: []string{"p"}, Holder: "w", TTL: 1000, Limit: lease.MaxLimit}
	l.at(0, slices.Repeat(do(take), lease.MaxLimit)...)
	l.want(0, do(take, releaseSlot(1023, 1024), releaseSlot(700, 701), take, take, take),
		"held 0s", "ok", "ok", "w p/700 #1025", "w p/1023 #1026", "held 0s")
}

func holding(resource string, n int) Acquire {
	a := noWait(waiting(resource, n))
	a.TTL, a.MinHold = 1000, 5000
	return a
}

func TestMinHoldOutlivesItsLease(t *testing.T) {
	l := newPoolLog(t)
	delayed, slot := holding("delayed", 3), holding("p", 4)
	delayed.LockDelay, slot.Limit = 8000, 1
	l.want(0, do(holding("released", 1), holding("expired", 2), delayed, slot, Release{Resource: "released", Token: 1}),
		"w1 released #1", "w2 expired #2", "w3 delayed #3", "w4 p/0 #4", "ok")
	l.want(2000, do(holding("released", 5), holding("expired", 5), holding("delayed", 5), noWait(inPool(1, 5))),
		"min-hold 3s", "min-hold 3s", "lock_delay 8s", "min-hold 3s")
	if err := l.Query(GetLease{"expired"}).Err; err.CurrentToken != 2 || err.Remaining != 3*time.Second {
		t.Errorf("got %+v", err)
	}
	next := inPool(1, 6)
	next.MinHold = 2000
	l.want(5000, do(next), "waits")
	l.want(5001, do(releaseSlot(0, 5), noWait(inPool(1, 7))), "ok", "min-hold 2s", "then w6 p/0 #5")
}

func TestGetLeaseReportsAMinHoldOrElseALockDelay(t *testing.T) {
	l := newPoolLog(t)
	only, longer, shorter := holding("only", 1), holding("longer", 2), holding("shorter", 3)
	only.MinHold, only.LockDelay, longer.LockDelay, shorter.LockDelay = 0, 2000, 8000, 1000
	l.at(0, only, longer, shorter)
	l.at(2000)
	for resource, want := range map[string]lease.Error{
		"only":    {Reason: lease.ReasonLockDelay, CurrentToken: 1, Remaining: 2 * time.Second},
		"longer":  {Reason: lease.ReasonMinHold, CurrentToken: 2, Remaining: 3 * time.Second},
		"shorter": {Reason: lease.ReasonMinHold, CurrentToken: 3, Remaining: 3 * time.Second},
		"free":    {},
	} {
		got := l.Query(GetLease{resource}).Err
		if got.Code != lease.CodeNotHeld || got.Reason != want.Reason || got.CurrentToken != want.CurrentToken ||
			got.Remaining != want.Remaining {
			t.Errorf("GetLease(%s) = %#v, want not-held with %#v", resource, *got, want)
		}
	}
	// A revocation's result is replicated, so it must stay the same on nodes of every version.
	if got := l.refused(2000, Revoke{Resource: "only"}, lease.CodeNotHeld); got.Reason != "" || got.Remaining != 0 {
		t.Errorf("Revoke during a lock delay = %#v, want a plain not-held", *got)
	}
	l.at(4001)
	if got := l.Query(GetLease{"only"}).Err; got.Reason != "" {
		t.Errorf("GetLease after the lock delay has the reason %q, want none", got.Reason)
	}
	l.at(6000)
	if got := l.Query(GetLease{"longer"}).Err; got.Reason != lease.ReasonLockDelay || got.Remaining != 4*time.Second {
		t.Errorf("GetLease after the minimum hold = %#v, want the last 4s of the lock delay", *got)
	}
}

func TestFullPoolNamesTheDelayThatEndsFirst(t *testing.T) {
	l := newPoolLog(t)
	short := holding("p/2", 2)
	short.MinHold = 3000
	l.at(0, holding("p/1", 1), short, holding("p/3", 3), waitingForAll(4, "p/0", "p/1", "p/4"))
	l.want(2000, do(noWait(inPool(5, 5))), "min-hold 1s")

	l = newPoolLog(t)
	l.at(0, inPool(1, 1), inPool(1, 2))
	l.want(60_001, nil, "then held 0s") // the slot became free too late
}

func TestRevokeLiftsAMinHold(t *testing.T) {
	l := newPoolLog(t)
	ended := holding("b", 2)
	ended.Caller.Name = "owner"
	l.want(0, do(holding("a", 1), Revoke{Resource: "a"}, holding("a", 3)), "w1 a #1", "ok", "w3 a #2")
	l.want(0, do(Revoke{Resource: "a", Token: 1}, ended), "lease-lost", "w2 b #3")
	l.want(2000, do(holding("a", 4), waiting("b", 5), Revoke{Resource: "b", Caller: lease.Caller{Name: "other"}}),
		"min-hold 3s", "waits", "forbidden")
	l.want(2000, do(Revoke{Resource: "b", Token: 3, Caller: lease.Caller{Operate: true}}), "ok", "then w5 b #4")
}

func TestMinHoldCountsAgainstTheQuota(t *testing.T) {
	l := newPoolLog(t)
	a, b := holding("a", 1), holding("b", 2)
	a.Caller = lease.Caller{Name: "k", Quota: lease.Quota{Leases: 1}}
	b.Caller = a.Caller
	l.want(0, do(a), "w1 a #1")
	l.want(5000, do(b), "too-busy")
	l.want(5001, do(b), "w2 b #2")
}

func TestRestoreKeepsLiveMinHoldsAndAddsNone(t *testing.T) {
	l := newPoolLog(t)
	l.want(0, do(holding("a", 1), inPool(1, 2), inPool(1, 3)), "w1 a #1", "w2 p/0 #2", "waits")
	var file bytes.Buffer
	if _, err := l.Snapshot().Backup().WriteTo(&file); err != nil {
		t.Fatal(err)
	}
	// At the backup's level, a record of a later level is an error.
	if s, err := ReadSnapshot(&file); err != nil || s.level != LevelTenants || s.minHolds.Len() != 0 {
		t.Fatalf("the backup is not one of level 2: %v", err)
	}
	l.want(0, do(Stage{}, Restore{Chunks: 1, Generation: lease.Generation{2}}), "ok", "ok", "then lease-lost")
	l.want(2000, do(holding("a", 4), inPool(1, 5)), "min-hold 3s", "w5 p/0 #3")
}

func TestOptionsNeedLevel3(t *testing.T) {
	l := newLog(t, 0)
	l.ok(0, RaiseLevel{LevelTenants})
	for _, c := range do(inPool(1, 1), holding("a", 1), Batch{Commands: do(acquire("b", 1000), holding("a", 1))}) {
		l.refused(0, c, lease.CodeRefused)
	}
}

func TestGoldenPoolsFilesAreUnchanged(t *testing.T) {
	dir := filepath.Join("testdata", "golden", "level3")
	next := inPool(1, 3)
	next.MinHold = 7000
	want := entry{kind: entryCommands, term: 1, now: 10, commands: do(
		RaiseLevel{levelPools}, SetFloor{}, holding("a", 1), Release{Resource: "a", Token: 1}, inPool(1, 2), next,
	)}
	data := golden(t, filepath.Join(dir, "entry-pools.bin"), appendEntry(nil, want))
	if e, err := decodeEntry(data); err != nil || !reflect.DeepEqual(e, want) {
		t.Errorf("the entry is read as %+v, %v", e, err)
	}
	snapshot := bytesOf(t, applyAll(t, New(), [][]byte{data}))
	if !bytes.Equal(snapshot, golden(t, filepath.Join(dir, "snapshot-pools.bin"), snapshot)) {
		t.Error("the snapshot has changed")
	}
}

// BenchmarkHandover passes leases to 1,000 waiters. Each entry has one release and one new waiter.
func BenchmarkHandover(b *testing.B) {
	for _, limit := range []int32{0, lease.MaxLimit} {
		b.Run(fmt.Sprint("limit=", limit), func(b *testing.B) {
			s, n, slots := churned(b, 0), 0, max(int(limit), 1)
			oldest := s.counter + 1
			join := func() Command {
				n++
				a := inPool(limit, n)
				a.TTL, a.Wait = maxTTL, maxTTL
				return a
			}
			for range slots + 1000 {
				mustApply(b, s, nextEntry(s, join()))
			}
			log := make([][]byte, b.N)
			for i := range log {
				release := releaseSlot(i%slots, oldest+lease.Token(i))
				if limit == 0 {
					release.Resource = "p"
				}
				log[i] = entryOf(1, s.now+int64(i), 0, release, join())
			}
			b.ReportAllocs()
			b.ResetTimer()
			for _, data := range log {
				mustApply(b, s, data)
			}
		})
	}
}
