package storage

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestCommittedIndexSurvivesARestart(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Store) error
		want   uint64
	}{
		"as written":            {func(*Store) error { return nil }, 7},
		"never falls":           {func(st *Store) error { st.SetCommitted(0); return st.end.set(9) }, 7},
		"synced later":          {func(st *Store) error { return st.SyncCommitted(8) }, 8},
		"synced beyond the end": {func(st *Store) error { return st.SyncCommitted(12) }, 9},
		"the end is deleted":    {func(st *Store) error { return st.Log.DeleteRange(5, 9) }, 4},
		"file of v0.3.0": {func(st *Store) error {
			return os.Truncate(filepath.Join(st.dir, logEndFile), recordBytes)
		}, 0},
	} {
		st := openTestStore(t, t.TempDir(), WAL)
		markBootstrapped(t, st)
		st.SetCommitted(7)
		appendEntries(t, st.Log, 1, 9, 1)
		if err := c.change(st); err != nil {
			t.Fatal(err)
		}
		st.Close()
		if got := openTestStore(t, st.dir, WAL).History().Last().Index; got != c.want {
			t.Errorf("%s: committed up to %d, want %d", name, got, c.want)
		}
	}
}

// The gate detects a stall only in the writes that have reached it.
func TestStalledSyncDoesNotKeepAnAppendFromTheGate(t *testing.T) {
	st := openTestStore(t, t.TempDir(), Bolt)
	watched, appended := make(chan struct{}), make(chan error)
	st.gate.hook = func() error { close(watched); return nil }
	st.end.mu.Lock() // as SyncCommitted does while a frozen file system blocks its write
	go func() {
		st.SetCommitted(1)
		appended <- st.Log.StoreLog(entry(1, 1))
	}()
	select {
	case <-watched:
	case <-time.After(30 * time.Second):
		t.Error("the append is blocked outside the gate")
	}
	st.end.mu.Unlock()
	if err := <-appended; err != nil {
		t.Fatal(err)
	}
}
