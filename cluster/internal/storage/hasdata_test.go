package storage

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/internal/testkit"
)

func TestHasDataOnceTheLogHasAnEntry(t *testing.T) {
	for _, kind := range []Kind{WAL, Bolt} {
		dir := filepath.Join(t.TempDir(), "data")
		expect := func(what string, want bool) {
			t.Helper()
			if got, err := HasData(dir); got != want || err != nil {
				t.Errorf("%s: HasData of %s returned %t and %v, want %t", kind, what, got, err, want)
			}
		}
		expect("a missing directory", false)
		testkit.Must(t, os.MkdirAll(filepath.Join(dir, "lost+found"), 0o700))
		expect("a new volume", false)
		s, err := Open(Options{Dir: dir, Kind: kind})
		testkit.Must(t, err)
		expect("a node that waits to join", false)
		testkit.Must(t, s.Log.StoreLog(&raft.Log{Index: 1, Term: 1}))
		expect("a running member", true)
		testkit.Must(t, s.Close())
		testkit.Must(t, os.Remove(filepath.Join(dir, logEndFile)))
		expect("a member without "+logEndFile, true)
	}
}
