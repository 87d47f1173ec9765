package fsm

import (
	"bytes"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highwater/highwater/lease"
)

func newRollbackLog(t *testing.T) *testLog {
	l := newLog(t, 1000)
	l.ok(0, RaiseLevel{LevelRollback})
	return l
}

func TestAdvanceFloorRaisesTokensAndSequences(t *testing.T) {
	const floor = 1 << 40
	l := newRollbackLog(t)
	held := l.ok(0, acquire("held", 60_000)).Lease
	l.at(0, Next{Sequence: "plain", Count: 5}, Next{Sequence: "deleted", Count: 5}, DeleteSequence{Sequence: "deleted"},
		StartSequence{Sequence: "started", Start: 7})
	l.refused(10, AdvanceFloor{Floor: lease.MaxToken + 1}, lease.CodeBadRequest)
	l.ok(10, AdvanceFloor{Floor: floor, Delay: 1001})
	l.refused(1010, acquire("free", 1000), lease.CodeTooBusy)
	l.ok(1010, Renew{Resource: "held", Token: held.Token})
	if got := l.ok(1011, acquire("free", 1000)).Lease.Token; got != floor+1 {
		t.Errorf("the next token is %d", got)
	}
	for name, want := range map[string]lease.Token{
		"plain": floor + 1, "deleted": floor + 1, "new": floor + 1, "started": 7,
	} {
		if got := l.ok(1011, Next{Sequence: name, Count: 1}).Range.First; got != want {
			t.Errorf("sequence %s continues at %d, want %d", name, got, want)
		}
	}
}

func TestAdvanceFloorLowersNothing(t *testing.T) {
	l := newRollbackLog(t)
	token := l.ok(0, acquire("a", 1000)).Lease.Token
	value := l.ok(0, Next{Sequence: "s", Count: 100}).Range.Last
	l.ok(0, AdvanceFloor{Floor: 1})
	if l.ok(0, acquire("b", 1000)).Lease.Token != token+1 || l.ok(0, Next{Sequence: "s", Count: 1}).Range.First != value+1 {
		t.Errorf("%+v", l.Info())
	}
}

func TestNewFloorPausesGrantsOnlyAboveTheRateLimit(t *testing.T) {
	l := newPoolLog(t)
	l.ok(0, RaiseLevel{LevelRollback})
	l.want(1000, do(AdvanceFloor{Floor: 10, Delay: 500}, waiting("a", 1), waiting("a", 2)), "ok", "w1 a #11", "waits")
	l.want(1000, do(AdvanceFloor{Floor: 5_000_000, Delay: 500}, Release{Resource: "a", Token: 11}, waiting("a", 3)),
		"ok", "ok", "too-busy")
	l.want(1400, do(AdvanceFloor{Floor: 1, Delay: 500}), "ok") // during a pause, any floor extends it
	l.want(1899, nil)
	l.want(1900, nil, "then w2 a #5000001")
}

func TestUnprotectedMarkStaysUntilTheFloorIsSettled(t *testing.T) {
	for _, settle := range [][]Command{
		{AdvanceFloor{Floor: 5000}},
		{RaiseFloor{AtLeast: 1}},
		{Stage{}, Restore{Chunks: 1, Generation: lease.Generation{2}}},
	} {
		l := newRollbackLog(t)
		l.ok(0, MarkUnprotected{strings.Repeat("x", 2*maxUnprotected)})
		l.ok(0, acquire("a", 1000))
		read, err := ReadSnapshot(bytes.NewReader(bytesOf(t, l.State)))
		if err != nil || len(read.Info().Unprotected) != maxUnprotected {
			t.Fatalf("the mark is not in the snapshot: %v", err)
		}
		var backup bytes.Buffer
		if _, err := l.Snapshot().Backup().WriteTo(&backup); err != nil || strings.Contains(backup.String(), "xxxx") {
			t.Errorf("the mark is in the backup: %v", err)
		}
		l.at(0, settle...)
		if l.Info().Unprotected != "" {
			t.Errorf("the mark survives %+v", settle)
		}
	}
}

func TestGoldenRollbackFilesAreUnchanged(t *testing.T) {
	dir := filepath.Join("testdata", "golden", "level4")
	entry := entryOf(1, 2000, 0, AdvanceFloor{Floor: 1 << 40, Delay: 1001}, MarkUnprotected{"the clocks disagree"})
	stored := golden(t, filepath.Join(dir, "entry-rollback.bin"), entry)
	s := applyAll(t, New(), append(effectsLog(LevelRollback), stored))
	snapshot := golden(t, filepath.Join(dir, "snapshot.bin"), bytesOf(t, s))
	read, err := ReadSnapshot(bytes.NewReader(snapshot))
	if err != nil || read.Info() != s.Info() || !bytes.Equal(stored, entry) || !bytes.Equal(snapshot, bytesOf(t, s)) {
		t.Errorf("the entry or the snapshot has changed: %v", err)
	}
}
