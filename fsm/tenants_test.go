package fsm

import (
	"bytes"
	"fmt"
	"maps"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

var noisy, quiet = lease.Caller{Name: "noisy"}, lease.Caller{Name: "quiet"}

func newTenantLog(t *testing.T) *testLog {
	l := newLog(t, 1000)
	l.ok(0, RaiseLevel{LevelTenants})
	return l
}

func textKey(n any) lease.Key { return lease.Key{Text: fmt.Sprint(n)} }

func acquireAs(c lease.Caller, resource any) Acquire {
	a := acquire(fmt.Sprint(resource), 3_600_000)
	a.Caller = c
	return a
}

// fill applies commands until one is refused, and returns how many were not.
func (l *testLog) fill(reason string, command func(i int) Command) int {
	l.t.Helper()
	for i := range 200_000 {
		out, err := l.Apply(l.index+1, l.term, entryOf(l.term, l.now, l.wall, command(i)))
		if err != nil {
			l.t.Fatal(err)
		}
		if e := out.Results[0].Err; e != nil {
			if e.Code != lease.CodeTooBusy || !strings.Contains(e.Detail, reason) {
				l.t.Fatalf("command %d: %v, want %q", i, e, reason)
			}
			return i
		}
	}
	l.t.Fatal("nothing was refused")
	return 0
}

func TestWaiterOverLeaseQuotaYieldsItsTurn(t *testing.T) {
	l := newTenantLog(t)
	limited := lease.Caller{Name: "noisy", Quota: lease.Quota{Leases: 1}}
	held := l.ok(0, acquireAs(quiet, "a")).Lease
	first, second := waiting("a", 1), waiting("a", 2)
	first.Caller, second.Caller = limited, quiet
	l.at(0, first, second, acquireAs(limited, "b"))
	s, err := ReadSnapshot(bytes.NewReader(bytesOf(t, l.State)))
	if err != nil {
		t.Fatal(err)
	}
	out, _ := s.Apply(s.index+1, 1, entryOf(1, 0, 0, Release{Resource: "a", Token: held.Token, Caller: quiet}))
	if got := out.Settled; len(got) != 2 || !strings.Contains(fmt.Sprint(got[0].Result.Err), "quota of leases") ||
		got[1].Result.Lease.Owner != "quiet" {
		t.Errorf("settled %+v", got)
	}
}

func TestWaitersBehindARejectedOneKeepTheirOrder(t *testing.T) {
	l := newPoolLog(t)
	limited := lease.Caller{Name: "noisy", Quota: lease.Quota{Leases: 1}}
	l.at(0, waitingForAll(0, "a", "b", "p/0"), acquireAs(limited, "other"),
		requestedBy(limited, waitingForAll(1, "a", "b")), waitingForAll(2, "a", "b"),
		requestedBy(limited, inPool(1, 3)), inPool(1, 4))
	l.want(0, do(releaseSlot(0, 1)), "ok", "then too-busy", "then w2 a #3", "then too-busy", "then w4 p/0 #4")
}

func TestSlotOfARejectedWaiterStaysFree(t *testing.T) {
	const slots = minCachedSlot + 1
	l := newPoolLog(t)
	for n := range slots {
		l.ok(0, inPool(slots, n))
	}
	limited := lease.Caller{Name: "noisy", Quota: lease.Quota{Leases: 1}}
	l.at(0, acquireAs(limited, "other"), requestedBy(limited, inPool(slots, slots)), releaseSlot(slots-1, slots))
	l.ok(0, noWait(inPool(slots, slots+1)))
}

func TestQuotaIsIgnoredBelowLevel2(t *testing.T) {
	l := poolLog{newLog(t, 0)}
	limited := lease.Caller{Name: "noisy", Quota: lease.Quota{Leases: 1}}
	l.at(0, waiting("a", 1), requestedBy(limited, waiting("a", 2)))
	l.ok(0, requestedBy(limited, waitingForAll(3, "b", "c")))
	l.want(0, do(RaiseLevel{LevelTenants}, Release{Resource: "a", Token: 1}), "ok", "ok", "then w2 a #3")
}

func TestShrunkBudgetStillAdmitsASmallUser(t *testing.T) {
	l := newTenantLog(t)
	l.ok(0, SetBudget{16 << 10})
	l.fill("noisy", func(i int) Command { return acquireAs(noisy, i) })
	l.ok(0, SetBudget{8 << 10})
	l.ok(0, acquireAs(quiet, "a"))
}

func TestFillingTheIdempotencyTableRefusesOnlyTheFiller(t *testing.T) {
	for name, shrink := range map[string]func(*limits){
		"keys":      func(l *limits) { l.keys = 100 },
		"responses": func(l *limits) { l.responses = 2000 },
	} {
		t.Run(name, func(t *testing.T) {
			next := func(i int) Command { return Next{Sequence: "s", Count: 1, Key: textKey(i), Caller: noisy} }
			other := Next{Sequence: "s", Count: 1, Key: textKey(0), Caller: quiet}
			l := newTenantLog(t)
			shrink(&l.limits)
			n := l.fill("noisy has used its share", next)
			l.ok(0, other)
			if !l.ok(0, next(0)).Range.Replayed {
				t.Error("a retry was not replayed")
			}
			l.ok(keyRetention+1, next(n))

			// Until the level rises, a replica must decide as older versions do.
			l = newLog(t, 1000)
			shrink(&l.limits)
			l.fill("the limit of", next)
			l.refused(0, other, lease.CodeTooBusy)
		})
	}
}

func TestKeysOfLiveLeasesDoNotFillTheTable(t *testing.T) {
	l := newTenantLog(t)
	l.limits.keys = 2
	for i := range 5 {
		a := acquireAs(noisy, i)
		a.Key, a.Request = textKey(i), request
		l.ok(0, a)
	}
}

func TestFullMemoryRefusesOnlyNewState(t *testing.T) {
	l := newTenantLog(t)
	id := lease.SessionID{1}
	l.at(0, SetBudget{64 << 10}, CreateSession{ID: id, Holder: "h", TTL: 9000, Caller: noisy},
		Next{Sequence: "old", Count: 1, Caller: noisy})
	n := l.fill("memory limit", func(i int) Command { return acquireAs(noisy, i) })
	for i := range 5 {
		l.ok(0, acquireAs(quiet, n+i))
	}
	wait := waiting("0", 1)
	wait.Caller = noisy
	for _, c := range []Command{
		wait,
		CreateSession{ID: lease.SessionID{2}, Holder: "h", TTL: 9000, Caller: noisy},
		Next{Sequence: "new", Count: 1, Caller: noisy},
		StartSequence{Sequence: "new", Start: 1, Caller: noisy},
		Next{Sequence: "old", Count: 1, Key: textKey(1), Caller: noisy},
	} {
		l.refused(0, c, lease.CodeTooBusy)
	}
	for _, c := range []Command{
		Renew{Resource: "0", Token: 1001, Caller: noisy},
		RenewSession{ID: id, Caller: noisy},
		Next{Sequence: "old", Count: 1, Caller: noisy},
		Batch{Commands: []Command{Renew{Resource: "0", Token: 1001}}, Key: textKey(2), Caller: noisy},
		EndSession{ID: id, Key: textKey(3), Caller: noisy},
		EndSession{ID: id, Key: textKey(3), Caller: noisy}, // a retry
		DeleteSequence{Sequence: "old", Key: textKey(4), Caller: noisy},
		Revoke{Resource: "0", Key: textKey(5), Caller: noisy},
	} {
		l.ok(0, c)
	}
	var releases []Command
	for i := 1; i < n; i++ {
		releases = append(releases, Release{Resource: fmt.Sprint(i), Token: lease.Token(1001 + i), Caller: noisy})
	}
	for i, r := range l.at(0, releases...) {
		if r.Err != nil {
			t.Fatalf("%+v gave %v, want success", releases[i], r.Err)
		}
	}
	l.ok(0, acquireAs(noisy, "again"))
	if l.history.size > 8<<10 || l.events.size > 8<<10 || l.history.len() == 0 {
		t.Errorf("history has %d bytes, events %d", l.history.size, l.events.size)
	}
}

func TestEstimatedSizeIsCloseToTheHeap(t *testing.T) {
	long := strings.Repeat("x", 500)
	commands := map[string]func(i int) Command{
		"leases": func(i int) Command { return acquireAs(noisy, i) },
		"leases with keys": func(int) Command {
			a := acquireAs(noisy, randomKey().Text)
			a.Key, a.Request, a.Node = randomKey(), request, "node-1"
			return a
		},
		"large leases": func(i int) Command {
			a := acquireAs(noisy, fmt.Sprint(i, long))
			a.Metadata, a.Key, a.Request = []byte(`{"x":"`+long+`"}`), textKey(i), request
			return a
		},
		"waiters": func(i int) Command {
			a := acquireAs(noisy, i/100)
			a.Wait, a.Request = 1000, lease.RequestID{1, byte(i), byte(i >> 8)}
			return a
		},
		"sessions": func(i int) Command {
			return CreateSession{ID: lease.SessionID{1, byte(i), byte(i >> 8)}, Holder: "h", TTL: 9000, Caller: noisy}
		},
		"sequences": func(i int) Command { return Next{Sequence: fmt.Sprint(i), Count: 1, Caller: noisy} },
		"keys":      func(int) Command { return Next{Sequence: "s", Count: 1, Key: randomKey(), Caller: noisy} },
	}
	for name, command := range testkit.Cases(t, commands, "large leases", "leases with keys", "waiters") {
		l := newTenantLog(t)
		l.ok(0, SetBudget{4 << 20})
		before := liveHeap()
		n := l.fill("memory limit", command)
		used := liveHeap() - before
		ratio := float64(used) / float64(l.size()+l.events.size)
		t.Logf("%d %s: the heap is %.2f times the estimate", n, name, ratio)
		if ratio < 0.6 || ratio > 1.25 {
			t.Errorf("%s take %.2f times their estimated size, want 0.6 to 1.25", name, ratio)
		}
	}
}

// Each name's values rise through any mix of deletion, explicit starts, restores and recoveries, also when the
// table of sequences is too small for a backup.
func TestDeletedSequenceNeverRepeatsAValue(t *testing.T) {
	checkRandomly(t, func(r *rapid.T) {
		fresh := func() *testLog {
			l := newTenantLog(t)
			l.limits.sequences = 2
			return l
		}
		l, last := fresh(), map[string]lease.Token{}
		backup, lastInBackup := bytesOf(t, l.State), maps.Clone(last)
		for step := range 30 {
			name := rapid.SampledFrom([]string{"a", "b", "c"}).Draw(r, "name")
			restore := Restore{Generation: lease.Generation{1, byte(step)}}
			switch rapid.SampledFrom(strings.Fields("next delete start backup restore rebuild recover")).Draw(r, "do") {
			case "delete":
				l.at(0, DeleteSequence{Sequence: name})
				continue
			case "start":
				start := rapid.SampledFrom([]lease.Token{1, 1 << 30, last[name], last[name] + 1}).Draw(r, "start")
				l.at(0, StartSequence{Sequence: name, Start: start, Caller: noisy})
			case "backup":
				backup, lastInBackup = bytesOf(t, l.State), maps.Clone(last)
			case "rebuild":
				l, last = fresh(), maps.Clone(lastInBackup)
				fallthrough
			case "restore":
				l.restored(0, backup, restore)
			case "recover":
				(&Machine{state: l.State}).Survive(0, 0, 0, restore.Generation)
			}
			if got := l.at(0, Next{Sequence: name, Count: 3, Caller: quiet})[0]; got.Err == nil {
				if got.Range.First <= last[name] {
					r.Fatalf("%+v after %d", got.Range, last[name])
				}
				last[name] = got.Range.Last
			}
		}
	})
}

// A deleted name may have been used again after the backup.
func TestRestoreAdvancesOrFreezesDeletedSequences(t *testing.T) {
	l := newTenantLog(t)
	l.at(0, Next{Sequence: "auto", Count: 1}, StartSequence{Sequence: "started", Start: 7},
		DeleteSequence{Sequence: "auto"}, DeleteSequence{Sequence: "started"},
		Next{Sequence: "owned", Count: 1, Caller: noisy})
	backup := bytesOf(t, l.State)
	l = newTenantLog(t)
	l.restored(0, backup, Restore{AtLeast: 5000, Generation: lease.Generation{1}})
	l.refused(0, StartSequence{Sequence: "auto", Start: 5000}, lease.CodeBadRequest)
	l.refused(0, Next{Sequence: "started", Count: 1}, lease.CodeSequenceFrozen)
	l.ok(0, StartSequence{Sequence: "started", Start: 100})
	if got := l.usage.of("noisy").Sequences; got != 1 {
		t.Errorf("the creator has %d sequences", got)
	}
}

func TestReplicasAgreeWhenABackupHasTooManySequences(t *testing.T) {
	source := newLog(t, 0)
	for i := range 30 {
		source.ok(0, Next{Sequence: fmt.Sprint(i), Count: 1})
	}
	replica := func() []byte {
		l := newLog(t, 0)
		l.limits.sequences = 15
		l.restored(0, bytesOf(t, source.State), Restore{Generation: lease.Generation{1}})
		return bytesOf(t, l.State)
	}
	if a, b := replica(), replica(); !bytes.Equal(a, b) {
		t.Error("the replicas differ")
	}
}

func TestRestoreAtTheSequenceLimitRepeatsNoValue(t *testing.T) {
	source, l := newTenantLog(t), newTenantLog(t)
	source.at(0, Next{Sequence: "extra", Count: 100}, StartSequence{Sequence: "shared", Start: 50})
	l.limits.sequences = 1
	l.ok(0, StartSequence{Sequence: "shared", Start: 1})
	l.restored(0, bytesOf(t, source.State), Restore{Generation: lease.Generation{1}})
	if i := l.Info(); i.Sequences != 1 || i.Frozen != 1 || l.tombstones.Len() != 1 {
		t.Errorf("got %d sequences, %d frozen and %d tombstones, want 1 each", i.Sequences, i.Frozen, l.tombstones.Len())
	}
	l.refused(0, StartSequence{Sequence: "shared", Start: 49}, lease.CodeBadRequest)
	l.ok(0, StartSequence{Sequence: "shared", Start: 50})
	l.ok(0, DeleteSequence{Sequence: "shared"})
	if got := l.ok(0, Next{Sequence: "extra", Count: 1}).Range.First; got != 1101 {
		t.Errorf("the sequence that did not fit resumes at %d, want 1101", got)
	}
}

// The files pin the formats of LevelTenants, the size estimates, and the refusals that a batch stores.
func TestGoldenTenantsFilesAreUnchanged(t *testing.T) {
	dir := filepath.Join("testdata", "golden", "level2")
	limited := lease.Caller{
		Name: "team", OperateOn: []string{"a/"}, Quota: lease.Quota{Leases: 1, Sessions: 2, Waiters: 300, Sequences: 4},
	}
	wait := acquireAs(limited, "a")
	wait.Wait, wait.Request = 1000, request
	flood := Batch{Key: textKey("flood"), Caller: noisy, Commands: []Command{
		Next{Sequence: "kept", Count: 3}, acquire("c", 1000), Release{Resource: "c", Token: 1003},
	}}
	for i := range 40 {
		flood.Commands = append(flood.Commands, acquire(fmt.Sprint(i), 1000))
	}
	want := entry{kind: entryCommands, term: 1, commands: []Command{
		RaiseLevel{LevelTenants}, SetFloor{Floor: 1000}, SetBudget{8 << 10},
		Batch{Commands: []Command{acquire("a", 1000), acquire("b", 1000)}, Key: textKey("k"), Caller: limited},
		wait,
		CreateSession{ID: goldenSession, Holder: "h", TTL: 1000, Caller: limited},
		Next{Sequence: "kept", Count: 1, Caller: limited},
		StartSequence{Sequence: "deleted", Start: 7, Caller: limited},
		DeleteSequence{Sequence: "deleted", Key: textKey("d"), Caller: quiet},
		DeleteSequence{Sequence: "unknown", Key: textKey("u"), Caller: quiet},
		Acquire{Resources: []string{"delayed"}, Holder: "h", TTL: 1000, LockDelay: 1000},
		Revoke{Resource: "delayed"},
		flood,
	}}
	b := golden(t, filepath.Join(dir, "entry.bin"), appendEntry(nil, want))
	if e, err := decodeEntry(b); err != nil || !reflect.DeepEqual(e, want) || !bytes.Equal(appendEntry(nil, e), b) {
		t.Fatalf("decoded %+v, %v", e, err)
	}
	s := New()
	if _, err := s.Apply(1, 1, b); err != nil {
		t.Fatal(err)
	}
	b = golden(t, filepath.Join(dir, "snapshot.bin"), bytesOf(t, s))
	read, err := ReadSnapshot(bytes.NewReader(b))
	if err != nil || !bytes.Equal(bytesOf(t, s), b) || !bytes.Equal(bytesOf(t, read), b) {
		t.Fatalf("the snapshot has changed: %v", err)
	}
	sizes := fmt.Appendf(nil, "team %+v\nnoisy %+v\nsize %d of %d, history %d, events %d\n", read.usage.of("team"),
		read.usage.of("noisy"), read.size(), read.capacity(), read.history.size, read.events.size)
	if !bytes.Equal(golden(t, filepath.Join(dir, "sizes.txt"), sizes), sizes) {
		t.Errorf("the estimates have changed:\n%s", sizes)
	}
}
