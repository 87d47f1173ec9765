package fsm

import (
	"bytes"
	"errors"
	"io"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// chunksOf splits a snapshot into small chunks.
func chunksOf(t *testing.T, b []byte) (chunks [][]byte) {
	t.Helper()
	if _, err := ScanSnapshot(bytes.NewReader(b), func(chunk []byte) error {
		for len(chunk) > 0 {
			_, body, rest, err := splitRecord(chunk)
			if err != nil {
				return err
			}
			chunks = append(chunks, bytes.Clone(chunk[:recordHead+len(body)]))
			chunk = rest
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	return chunks
}

// restored restores a snapshot into l, and checks the state before the last entry.
func (l *testLog) restored(now int64, backup []byte, c Restore) Result {
	l.t.Helper()
	chunks := chunksOf(l.t, backup)
	leases, counter, held := leasesOf(l.State), l.counter, l.history.len()
	for i, chunk := range chunks {
		for range 2 { // the second is a retry
			l.ok(now, Stage{Restore: c.Restore, Number: int64(i), Records: chunk})
		}
	}
	if !reflect.DeepEqual(leasesOf(l.State), leases) || l.counter != counter || l.history.len() != held {
		l.t.Fatal("a restore that is not done has changed something")
	}
	c.Chunks = int64(len(chunks))
	return l.ok(now, c)
}

// After restoring an older backup, new tokens and values exceed all earlier ones from either side. Below LevelRestored,
// live leases have ended, with the reason "restored".
func TestRestoreContinuesAboveBothHistories(t *testing.T) {
	l := newLog(t, 1000)
	old := l.ok(0, acquire("old", 60_000)).Lease
	gone := l.ok(0, acquire("gone", 60_000)).Lease
	l.ok(0, Release{Resource: "gone", Token: gone.Token})
	l.ok(0, StartSequence{Sequence: "told", Start: 5})
	l.ok(0, Next{Sequence: "told", Count: 10})
	l.ok(0, Next{Sequence: "free", Count: 10})
	backup := bytesOf(t, l.State)

	l.ok(1, Release{Resource: "old", Token: old.Token})
	l.ok(1, Next{Sequence: "told", Count: 10})
	l.ok(1, StartSequence{Sequence: "later", Start: 1})
	live := l.ok(1, acquire("live", 60_000)).Lease
	id := lease.SessionID{1}
	l.ok(1, CreateSession{ID: id, Holder: "s", TTL: 60_000})
	waits := waiting("live", 1)
	l.ok(1, waits)
	delayed := acquire("delayed", 60_000)
	delayed.LockDelay = 60_000
	d := l.ok(1, delayed).Lease
	l.ok(1, Revoke{Resource: "delayed", Token: d.Token})
	delayed.Resources = []string{"live delayed"}
	l.ok(1, delayed)
	before := l.counter
	at := l.Query(Events{After: lease.EventID{Generation: l.generation}, Limit: 1}).Next

	c := Restore{Restore: lease.RequestID{7}, AtLeast: 5_000_000, Delay: 1001, Generation: lease.Generation{9}}
	if r := l.restored(2, backup, c); r.Token != 5_000_000 || l.floor != 5_000_000 || before >= 5_000_000 {
		t.Errorf("%+v", r)
	}
	checkIndexes(t, l.State)
	if l.sessions.Len() != 0 || l.waiters.Len() != 0 || len(leasesOf(l.State)) != 0 || l.staged != nil {
		t.Error("something still lives")
	}
	for token, want := range map[lease.Token]lease.TokenState{
		old.Token: lease.StateReleased, gone.Token: lease.StateReleased, live.Token: lease.StateRestored, d.Token: lease.StateRevoked, 5_000_000: lease.StateForgotten,
	} {
		if got := l.Query(GetToken{token}).Token.State; got != want {
			t.Errorf("token %d is %s, want %s", token, got, want)
		}
	}
	if a := l.Query(Events{After: at, Limit: 1}); a.Err == nil || a.Err.Code != lease.CodeEventsGone {
		t.Errorf("%+v", a)
	}
	if a := l.Query(Events{After: lease.EventID{Generation: c.Generation}, Limit: 100}); len(a.Events) != 2 || a.Events[0].Type != lease.EventRestored || a.Events[0].Resource != "live" {
		t.Errorf("%+v", a)
	}
	if err := l.refused(2, Renew{Resource: "live", Token: live.Token}, lease.CodeLeaseLost); err.Reason != lease.ReasonRestored {
		t.Errorf("%+v", err)
	}
	l.refused(2, acquire("a", 1000), lease.CodeTooBusy) // not yet
	// Repeating the last entry, or an earlier one, changes nothing.
	l.ok(3, c)
	l.refused(3, Restore{Restore: lease.RequestID{7}, Chunks: 3, Generation: lease.Generation{10}}, lease.CodeRefused)

	if got := l.ok(1100, acquire("a", 1000)).Lease.Token; got != 5_000_001 {
		t.Errorf("token %d", got)
	}
	// Lock delays continue, because they protect resources that cannot check tokens.
	for name, until := range map[string]int64{"delayed": 60_001, "live delayed": 60_002} {
		if err := l.refused(1100, acquire(name, 1000), lease.CodeLeaseHeld); err.Reason != "lock_delay" || err.Remaining != time.Duration(until-1100)*time.Millisecond {
			t.Errorf("%s: %+v", name, err)
		}
	}
	if got := l.ok(1100, Next{Sequence: "free", Count: 1}).Range.First; got != 5_000_001 {
		t.Errorf("value %d", got)
	}
	for name, last := range map[string]lease.Token{"told": 24, "later": 0} {
		l.refused(1100, Next{Sequence: name, Count: 1}, lease.CodeSequenceFrozen)
		if q := l.Query(GetSequence{name}).Sequences[0]; !q.Frozen || q.Last != last {
			t.Errorf("%+v", q)
		}
	}
	l.refused(1100, StartSequence{Sequence: "told", Start: 24}, lease.CodeBadRequest)
	l.ok(1100, StartSequence{Sequence: "told", Start: 100})
	if got := l.ok(1100, Next{Sequence: "told", Count: 1}).Range.First; got != 100 {
		t.Errorf("value %d", got)
	}
}

// After restoring another generation's backup, its tokens are below the floor, its leases are reported as restored, and
// its sequences continue above their values.
func TestRestoreOfAnotherGeneration(t *testing.T) {
	other := newLog(t, 1_000_000)
	other.at(0, acquire("a", 60_000), Revoke{Resource: "a"})
	held := other.ok(0, acquire("a", 60_000)).Lease
	other.ok(0, Next{Sequence: "s", Count: 100})
	other.ok(0, StartSequence{Sequence: "told", Start: 50})
	backup := bytesOf(t, other.State)

	l := newLog(t, 0)
	l.ok(0, acquire("b", 60_000))
	l.restored(0, backup, Restore{Restore: lease.RequestID{7}, Delay: 0, Generation: lease.Generation{9}})
	if got := l.Query(GetToken{held.Token}).Token; got.State != lease.StateRestored || got.Holder != "worker-a" {
		t.Errorf("%+v", got)
	}
	if got := l.ok(0, acquire("a", 1000)).Lease.Token; got != held.Token+1 {
		t.Errorf("token %d after %d", got, held.Token)
	}
	if got := l.ok(0, Next{Sequence: "s", Count: 1}).Range.First; got != 1_000_101 {
		t.Errorf("value %d", got)
	}
	l.refused(0, Next{Sequence: "told", Count: 1}, lease.CodeSequenceFrozen)
	if got := l.Query(GetToken{held.Token - 1}).Token.State; got != lease.StateRevoked {
		t.Errorf("the backup's ended lease is %s, want revoked", got)
	}
	l.ok(0, acquire("b", 1000)) // its lease had no lock delay
}

// One restore is staged at a time. It expires, and is included in snapshots.
func TestStagedRestoreIsExclusiveAndExpires(t *testing.T) {
	l := newLog(t, 0)
	backup := bytesOf(t, l.State)
	chunks := chunksOf(t, backup)
	first, second := lease.RequestID{1}, lease.RequestID{2}
	l.ok(0, Stage{Restore: first, Records: chunks[0]})
	l.refused(0, Stage{Restore: first, Number: 2, Records: chunks[0]}, lease.CodeBadRequest)
	again, err := ReadSnapshot(bytes.NewReader(bytesOf(t, l.State)))
	if err != nil || !reflect.DeepEqual(again.staged, l.staged) {
		t.Errorf("%+v, %v", again.staged, err)
	}
	l.ok(0, Stage{Restore: second, Records: chunks[0]})
	done := Restore{Restore: first, Chunks: 1, Generation: lease.Generation{1}}
	l.refused(0, done, lease.CodeRefused)
	l.refused(0, Stage{Restore: first, Number: 1, Records: chunks[0]}, lease.CodeRefused)
	done.Restore = second
	l.refused(0, Restore{Restore: second, Chunks: 2, Generation: done.Generation}, lease.CodeRefused)
	for _, c := range []Restore{{AtLeast: -1}, {AtLeast: lease.MaxToken}, {Delay: -1}, {Delay: maxTTL + 1}, {}} {
		c.Restore, c.Chunks = second, 1
		if c != (Restore{Restore: second, Chunks: 1}) {
			c.Generation = lease.Generation{1}
		}
		l.refused(0, c, lease.CodeBadRequest)
	}
	l.at(maxStaged + 1)
	l.refused(maxStaged+1, done, lease.CodeRefused)
	l.refused(maxStaged+1, Stage{Restore: second, Number: 1}, lease.CodeRefused)
	// The last entry refuses invalid records.
	for _, records := range [][]byte{{recordEvent, 0, 0, 0, 0}, {recordScalars, 0, 0, 0, 0}, {recordScalars, 9}} {
		l.ok(maxStaged+1, Stage{Restore: second, Records: records})
		l.refused(maxStaged+1, done, lease.CodeBadRequest)
	}
}

func TestRestoreRefusesWhatTheClusterCannotContinue(t *testing.T) {
	deleted := newTenantLog(t)
	deleted.at(0, Next{Sequence: "s", Count: 1}, DeleteSequence{Sequence: "s"})
	for _, c := range []struct {
		from, into *testLog
		want       lease.Code
	}{
		{deleted, newLog(t, 0), lease.CodeRefused}, // level 1 cannot store the tombstone
		{newLog(t, lease.MaxToken), newLog(t, 0), lease.CodeTokensExhausted},
		{newLog(t, 0), newLog(t, lease.MaxToken), lease.CodeTokensExhausted},
	} {
		c.into.ok(0, Stage{Records: bytes.Join(chunksOf(t, bytesOf(t, c.from.State)), nil)})
		c.into.refused(0, Restore{Chunks: 1, Generation: lease.Generation{1}}, c.want)
	}
}

// Snapshots store the numbers, so replicas must agree on them.
func TestRestoreNumbersOnlyTheHistoryThatFits(t *testing.T) {
	l := newLog(t, 0)
	l.limits.history = 1
	l.at(0, acquire("a", 1000), Revoke{Resource: "a"}, acquire("a", 1000), Stage{})
	l.ok(0, Restore{Chunks: 1, Generation: lease.Generation{1}})
	if e, _ := l.history.get(2); e.order != 1 {
		t.Errorf("the only lease in the history has number %d, want 1", e.order)
	}
}

// A backup that is truncated or altered anywhere is rejected.
func TestScanSnapshotRejectsAnyAlteration(t *testing.T) {
	testkit.SkipIfShort(t, "takes over a second")
	good := bytesOf(t, someState(t))
	c, err := ScanSnapshot(bytes.NewReader(good), func([]byte) error { return nil })
	s := someState(t)
	if want := s.Info(); err != nil || c.LastToken != want.LastToken || c.Leases != s.leases.byToken.Len() ||
		c.Sequences != s.sequences.Len() || c.Ended != s.history.len() {
		t.Errorf("%+v, %v", c, err)
	}
	for n := range good {
		if _, err := ScanSnapshot(bytes.NewReader(good[:n]), nil); !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Fatalf("%d of %d bytes: %v", n, len(good), err)
		}
		for _, bit := range bitsToFlip(n) {
			bad := bytes.Clone(good)
			bad[n] ^= 1 << bit
			if _, err := ScanSnapshot(bytes.NewReader(bad), func([]byte) error { return nil }); err == nil {
				t.Fatalf("bit %d of byte %d", bit, n)
			}
		}
	}
	if _, err := ScanSnapshot(bytes.NewReader(append(bytes.Clone(good), 0)), nil); err == nil {
		t.Error("a byte more")
	}
	broken := errors.New("broken")
	if _, err := ScanSnapshot(bytes.NewReader(good), func([]byte) error { return broken }); !errors.Is(err, broken) {
		t.Error(err)
	}
}

// The backup of a three-year-old cluster has authority times far ahead of a new one's. None is adopted, so leases still
// expire.
func TestOldBackupDoesNotShiftExpiry(t *testing.T) {
	const years = 3 * 365 * 24 * 3600 * 1000
	other := newLog(t, 1000)
	other.ok(years, acquire("old", 60_000))
	other.ok(years, CreateSession{ID: lease.SessionID{1}, Holder: "s", TTL: 60_000})
	backup := bytesOf(t, other.State)

	l := newLog(t, 0)
	l.restored(5000, backup, Restore{Restore: lease.RequestID{7}, AtLeast: 5000, Generation: lease.Generation{9}})
	if l.now != 5000 {
		t.Errorf("authority time is %d", l.now)
	}
	l.ok(5000, acquire("old", 1000))
	l.refused(6000, acquire("old", 1000), lease.CodeLeaseHeld)
	l.ok(6001, acquire("old", 1000))
}

// Only the newest leases of a large backup are staged, as many as the history holds, without metadata. The resulting
// state is the same.
func TestRestoreRecordsKeepOnlyTheNewestLeases(t *testing.T) {
	defer func(before limits) { defaultLimits = before }(defaultLimits)
	defaultLimits.history = 5
	other := newLog(t, 0)
	for i := range 4 {
		name := string(rune('a' + i))
		other.ok(0, Release{Resource: name, Token: other.ok(0, acquire(name, 60_000)).Lease.Token})
	}
	for i := range 3 {
		a := acquire(string(rune('p'+i)), 60_000)
		a.Metadata = []byte(`{"note":"` + strings.Repeat("n", 1000) + `"}`)
		other.ok(0, a)
	}
	other.ok(0, Next{Sequence: "s", Count: 3})
	backup := bytesOf(t, other.State)
	found, err := ScanSnapshot(bytes.NewReader(backup), nil)
	if err != nil {
		t.Fatal(err)
	}
	restore := func(chunks [][]byte) []byte {
		l := newLog(t, 0)
		c := Restore{Restore: lease.RequestID{7}, Chunks: int64(len(chunks)), Generation: lease.Generation{9}}
		for i, chunk := range chunks {
			l.ok(0, Stage{Restore: c.Restore, Number: int64(i), Records: chunk})
		}
		l.ok(0, c)
		l.index, l.digest = 0, 0 // these depend on the entries, which differ
		return bytesOf(t, l.State)
	}
	var chunkOut [][]byte
	size := 0
	if err := RestoreRecords(bytes.NewReader(backup), found, func(chunk []byte) error {
		chunkOut = append(chunkOut, bytes.Clone(chunk))
		size += len(chunk)
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	if size > 1000 {
		t.Errorf("%d bytes are staged", size)
	}
	if !bytes.Equal(restore(chunkOut), restore(chunksOf(t, backup))) {
		t.Error("the states differ")
	}
}
