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

const restoredFloor = 5_000_000

// withLeasesOfEachKind returns a state at 1000 ms, and when each resource would be free if its holder had crashed.
func withLeasesOfEachKind(t *testing.T, level int) (*testLog, map[string]int64) {
	l := newLog(t, 1000)
	l.ok(0, RaiseLevel{Level: level})
	session := lease.SessionID{1}
	l.ok(0, CreateSession{ID: session, Holder: "s", TTL: 50_000})
	for _, c := range []Acquire{
		{Resources: []string{"plain"}, TTL: 120_000, Caller: lease.Caller{Name: "tenant"}, Metadata: []byte(`{"job":42}`)},
		{Resources: []string{"one", "other"}, TTL: 30_000},
		{Resources: []string{"on-session"}, Session: session},
		{Resources: []string{"pool"}, TTL: 40_000, Limit: 1},
		{Resources: []string{"delayed"}, TTL: 90_000, LockDelay: 10_000},
		{Resources: []string{"short-hold"}, TTL: 70_000, MinHold: 5000},
		{Resources: []string{"long-hold"}, TTL: 5000, MinHold: 80_000},
	} {
		c.Holder = "h"
		l.ok(0, c)
	}
	l.ok(1000, waiting("plain", 1))
	return l, map[string]int64{
		"plain": 120_000, "one": 30_000, "other": 30_000, "on-session": 50_000, lease.SlotName("pool", 0): 40_000,
		"delayed": 100_000, "short-hold": 70_000, "long-hold": 80_000,
	}
}

// restoreNothing applies a restore without a backup, as finish-recovery does.
func (l *testLog) restoreNothing(generation byte) {
	l.t.Helper()
	l.ok(l.now, Stage{})
	l.ok(l.now, Restore{Chunks: 1, AtLeast: restoredFloor, Delay: 1001, Generation: lease.Generation{generation}})
}

func (l *testLog) survive(generation byte) {
	(&Machine{state: l.State}).Survive(restoredFloor, 1001, l.wall, lease.Generation{generation})
}

// reload replaces the state with the one in a snapshot.
func (l *testLog) reload(snapshot []byte) {
	l.t.Helper()
	loaded, err := ReadSnapshot(bytes.NewReader(snapshot))
	if err != nil {
		l.t.Fatal(err)
	}
	l.State = loaded
}

// wantFreeAt advances the time, and checks when each resource becomes free.
func (l *testLog) wantFreeAt(free map[string]int64, tolerance int64) {
	l.t.Helper()
	for now := int64(4000); now <= 125_000; now += 250 {
		l.at(now)
		for resource, at := range free {
			if vacant := l.vacant(resource); vacant && now <= at || !vacant && now > at+tolerance {
				l.t.Fatalf("at %d, %s is vacant: %t; want it taken until %d", now, resource, vacant, at)
			}
		}
	}
}

func (l *testLog) wantRestoredError(c Command) {
	l.t.Helper()
	if err := l.refused(l.now, c, lease.CodeLeaseLost); err.Reason != lease.ReasonRestored {
		l.t.Errorf("%+v is refused with the reason %q, want restored", c, err.Reason)
	}
}

func TestRestoredLeasesLastUntilTheirDeadlines(t *testing.T) {
	restore, survive := (*testLog).restoreNothing, (*testLog).survive
	for name, c := range map[string]struct {
		level int
		steps []func(*testLog, byte)
	}{
		"restore":                     {LevelRestored, []func(*testLog, byte){restore}},
		"two restores":                {LevelRestored, []func(*testLog, byte){restore, restore}},
		"survivor":                    {LevelRestored, []func(*testLog, byte){survive}},
		"older survivor, and restore": {LevelRollback, []func(*testLog, byte){survive, restore}},
	} {
		t.Run(name, func(t *testing.T) {
			l, free := withLeasesOfEachKind(t, c.level)
			if _, got := (&Machine{state: l.State}).HeldForWork(); got != 119*time.Second {
				t.Errorf("the longest lease lasts %v, want 1m59s", got)
			}
			all := ListLeases{lease.Page{Limit: lease.MaxPage}}
			want := l.Query(all).Leases
			for i := range want {
				want[i].Session, want[i].Restored = lease.SessionID{}, true
			}
			for i, step := range c.steps {
				step(l, byte(i+1))
				checkIndexes(t, l.State)
				l.reload(bytesOf(t, l.State))
				if got := l.Query(all).Leases; !reflect.DeepEqual(got, want) {
					t.Fatalf("the leases are %+v, want %+v", got, want)
				}
				if info := l.Info(); info.Level != LevelRestored || info.LastToken != restoredFloor || info.Sessions+info.Waiters > 0 {
					t.Fatalf("the state is %+v, want the level, the floor, and no session or waiter", info)
				}
			}
			for _, held := range want {
				l.wantRestoredError(Renew{Resource: held.Resource, Token: held.Token, Caller: lease.Caller{Name: held.Owner}})
				if info := l.Query(GetToken{held.Token}).Token; info.State != lease.StateCurrent || !info.Restored {
					t.Errorf("GetToken = %+v, want a current, restored token", info)
				}
			}
			l.refused(l.now, EndSession{ID: lease.SessionID{1}}, lease.CodeSessionLost)
			l.wantFreeAt(free, 250)
		})
	}
}

func TestRestoredLeaseCanBeReleasedRevokedOrReplaced(t *testing.T) {
	next := acquire("job", 1000)
	for name, end := range map[string]func(lease.Token) []Command{
		"release": func(token lease.Token) []Command { return []Command{Release{Resource: "job", Token: token}, next} },
		"revoke":  func(lease.Token) []Command { return []Command{Revoke{Resource: "job"}, next} },
		"replace": func(token lease.Token) []Command {
			return []Command{Batch{Commands: []Command{Release{Resource: "job", Token: token}, next}}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLog(t, 1000)
			l.ok(0, RaiseLevel{LevelRestored})
			held := l.ok(0, acquire("job", maxTTL)).Lease
			l.restoreNothing(1)
			l.refused(2000, next, lease.CodeLeaseHeld)
			l.at(2000, end(held.Token)...)
			if got := l.ok(2000, Renew{Resource: "job", Token: restoredFloor + 1}).Lease; got.Restored {
				t.Errorf("the next lease is %+v, want one that is not restored", got)
			}
		})
	}
}

func TestRetriedAcquireOfARestoredLeaseIsRefused(t *testing.T) {
	l := newLog(t, 1000)
	l.ok(0, RaiseLevel{LevelRestored})
	keyed, unkeyed, queued := acquire("keyed", 60_000), acquire("unkeyed", 60_000), waiting("queued", 3)
	keyed.Key, keyed.Request, unkeyed.Request = lease.Key{Text: "k"}, lease.RequestID{1}, lease.RequestID{2}
	batch := Batch{Commands: []Command{acquire("batched", 60_000)}, Key: lease.Key{Text: "b"}}
	queued.TTL = 60_000
	l.at(0, keyed, unkeyed, batch, acquire("queued", 1000), queued, Revoke{Resource: "queued"})
	l.restoreNothing(1)
	l.at(2000)
	for _, retry := range []Command{keyed, unkeyed, queued} {
		l.wantRestoredError(retry)
	}
	for name, err := range map[string]*lease.Error{
		"the batch":       l.ok(2000, batch).Batch[0].Err,
		"the queue place": l.Query(Places{[]lease.RequestID{queued.Request}}).Places[0].Lost,
	} {
		if err == nil || err.Reason != lease.ReasonRestored {
			t.Errorf("%s has the error %v, want the reason restored", name, err)
		}
	}
}

func TestRestoreTakesNoMemory(t *testing.T) {
	l := newLog(t, 1000)
	l.ok(0, RaiseLevel{LevelRestored})
	l.limits.history = 10
	for i := range 100 {
		l.ok(0, acquire(fmt.Sprint(i), 60_000))
	}
	l.ok(0, Revoke{Resource: "0"})
	size := l.size()
	l.ok(0, SetBudget{Bytes: size * 4 / 3 * 10 / 7}) // the leases take 70% of its capacity
	l.restoreNothing(1)
	if l.size() != size || l.Info().Leases != 99 || l.history.len() != 1 {
		t.Errorf("%d leases take %d bytes, with a history of %d; want 99 in %d, and 1", l.Info().Leases, l.size(), l.history.len(), size)
	}
	l.ok(2000, acquire("another", 1000))
}

func TestRestoreTakesNoLeaseFromItsBackup(t *testing.T) {
	l := newLog(t, 1000)
	l.ok(0, RaiseLevel{LevelRestored})
	gone, live := l.ok(0, acquire("gone", 60_000)).Lease, l.ok(0, acquire("live", 60_000)).Lease
	backup := bytesOf(t, l.State)
	l.ok(0, Release{Resource: "gone", Token: gone.Token})
	l.restored(0, backup, Restore{Generation: lease.Generation{1}})
	checkIndexes(t, l.State)
	if got := leasesOf(l.State); len(got) != 1 || got[0].token != live.Token || l.history.has(live.Token) {
		t.Errorf("the leases are %+v, want only token %d, outside the history", got, live.Token)
	}
}

// rebuildCommands returns the commands that rebuild a cluster from a backup of s, which is age old.
func rebuildCommands(s *State, takenAt time.Time, age time.Duration) ([]Command, error) {
	var file bytes.Buffer
	if _, err := s.Snapshot().Backup().WriteTo(&file); err != nil {
		return nil, err
	}
	found, err := ScanSnapshot(bytes.NewReader(file.Bytes()), nil)
	if err != nil {
		return nil, err
	}
	final := Restore{Restore: lease.RequestID{1}, Generation: lease.Generation{3}}
	var commands []Command
	stage := func(chunk []byte) error {
		commands = append(commands, Stage{final.Restore, final.Chunks, bytes.Clone(chunk)})
		final.Chunks++
		return nil
	}
	if err := RestoreRecords(bytes.NewReader(file.Bytes()), found, stage); err != nil {
		return nil, err
	}
	err = KeptLeases(&file, takenAt, takenAt.Add(age), stage)
	return append(commands, final), err
}

func TestRebuildKeepsDeadlinesUnlessALeaseWasBeingRenewed(t *testing.T) {
	const minute, hour = 60_000, 3_600_000
	old := newLog(t, 1000)
	session := lease.SessionID{1}
	began := old.wall
	old.at(0, RaiseLevel{LevelRestored}, CreateSession{ID: session, Holder: "s", TTL: 2 * hour},
		acquire("reserved", hour), acquire("renewed", hour), Acquire{Resources: []string{"on-session"}, Holder: "s", Session: session},
		Acquire{Resources: []string{"delayed"}, Holder: "h", TTL: hour, LockDelay: minute})
	old.wall += 15 * minute
	old.at(15*minute, Renew{Resource: "renewed", Token: 1002}, acquire("short", minute))
	old.wall += 30_000
	old.at(15*minute + 30_000)
	takenAt := time.UnixMilli(old.wall)

	whole := map[string]int64{"renewed": hour, "on-session": 2 * hour, "short": minute}
	for name, c := range map[string]struct {
		at                int64 // since the first grants
		reserved, delayed int64 // the time left, or 0 if the lease is gone
	}{
		"before the deadline":   {40 * minute, 20 * minute, 20 * minute},
		"during the lock delay": {hour + 30_000, 0, 1},
		"a year later":          {365 * 24 * hour, 0, 0},
		"a clock that is slow":  {0, 44*minute + 30_000, 44*minute + 30_000},
	} {
		commands, err := rebuildCommands(old.State, takenAt, millis(began+c.at-old.wall))
		if err != nil {
			t.Fatal(err)
		}
		l := newLog(t, 0)
		l.at(7000, slices.Concat([]Command{RaiseLevel{LevelRestored}}, commands)...)
		checkIndexes(t, l.State)
		got, want := map[string]int64{}, map[string]int64{"reserved": c.reserved, "delayed": c.delayed}
		for resource, left := range whole {
			want[resource] = left
		}
		for resource := range want {
			got[resource] = 0
			for _, held := range l.Query(GetLease{resource}).Leases {
				got[resource] = held.Remaining.Milliseconds()
			}
		}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%s: the times left are %v, want %v", name, got, want)
		}
	}
}

func TestRebuildStagesManyLeasesInSeveralChunks(t *testing.T) {
	const leases = 200
	old := newLog(t, 1000)
	for i := range leases {
		c := acquire(fmt.Sprint(i), 60_000)
		c.Metadata = fmt.Appendf(nil, `{"note":"%04000d"}`, i)
		old.ok(0, c)
	}
	commands, err := rebuildCommands(old.State, time.UnixMilli(old.wall), 0)
	if err != nil || len(commands) < 5 {
		t.Fatalf("%d commands, %v; want several chunks of leases", len(commands), err)
	}
	l := newLog(t, 0)
	l.at(0, commands[:len(commands)-1]...)
	l.refused(0, commands[len(commands)-1], lease.CodeRefused) // the feature level is too low
	l.at(0, RaiseLevel{LevelRestored}, commands[len(commands)-1])
	if got := leasesOf(l.State); !reflect.DeepEqual(got, leasesOf(old.State)) {
		t.Errorf("the rebuilt state has %d leases, want the same %d", len(got), leases)
	}
}

func TestGoldenRestoredFilesAreUnchanged(t *testing.T) {
	dir := filepath.Join("testdata", "golden", "level5")
	old, _ := withLeasesOfEachKind(t, LevelRestored)
	commands, err := rebuildCommands(old.State, time.UnixMilli(old.wall+1000), time.Second)
	if err != nil {
		t.Fatal(err)
	}
	commands = append(commands, Batch{Commands: []Command{Renew{Resource: "one", Token: 1002}}, Key: lease.Key{Text: "k"}})
	entry := entryOf(1, 2000, old.wall, slices.Concat([]Command{RaiseLevel{LevelRestored}, SetFloor{}}, commands)...)
	stored := golden(t, filepath.Join(dir, "entry-rebuild.bin"), entry)
	s := applyAll(t, New(), [][]byte{stored})
	snapshot := golden(t, filepath.Join(dir, "snapshot.bin"), bytesOf(t, s))
	read, err := ReadSnapshot(bytes.NewReader(snapshot))
	if err != nil || read.scalars != s.scalars || !bytes.Equal(stored, entry) || !bytes.Equal(snapshot, bytesOf(t, s)) {
		t.Fatalf("the entry or the snapshot has changed: %v", err)
	}
	if read.restored != 1007 || read.Info().Leases != 8 {
		t.Errorf("the snapshot has %d resources, restored up to token %d; want 8, and 1007", read.Info().Leases, read.restored)
	}
	for name, q := range map[string]Query{"lease": GetLease{"plain"}, "token": GetToken{1001}} {
		answer := AppendAnswer(nil, read.Query(q))
		got, err := DecodeAnswer(golden(t, filepath.Join(dir, "answer-"+name+".bin"), answer))
		restored := got.Token.Restored || len(got.Leases) == 1 && got.Leases[0].Restored
		if err != nil || !restored || !bytes.Equal(AppendAnswer(nil, got), answer) {
			t.Errorf("the answer with the %s is read as %+v, %v; want it restored and unchanged", name, got, err)
		}
	}
}

// v0.17.0 wrote these files: the state of withLeasesOfEachKind, the entry of a restore, and the resulting state. That
// restore ended the leases, and blocked their resources with minimum holds.
func TestBlocksOfAnEarlierReleaseStillOpen(t *testing.T) {
	file := func(name string) []byte {
		return golden(t, filepath.Join("testdata", "golden", "level4", "blocks-"+name+".bin"), nil)
	}
	l, free := withLeasesOfEachKind(t, LevelRollback)
	l.reload(file("before"))
	if _, err := l.Apply(l.index+1, l.term, file("entry")); err != nil || !bytes.Equal(bytesOf(t, l.State), file("after")) {
		t.Fatalf("the entry gives another state than it did: %v", err)
	}
	l.reload(file("after"))
	l.ok(l.now, RaiseLevel{LevelRestored})
	l.ok(l.now, Revoke{Resource: "short-hold"})
	free["short-hold"] = 0
	l.wantFreeAt(free, 500)
}
