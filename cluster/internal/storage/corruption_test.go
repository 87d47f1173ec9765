package storage

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/nodetest"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/testkit"
)

// A bit is flipped, or a byte removed, in a stopped node's files. The node must either lose nothing that matters, or
// refuse to start and give the remedy.
func TestDamagedFilesLoseNothingOrAreRefused(t *testing.T) {
	testkit.SkipIfShort(t, "opens hundreds of data directories")
	eachKind(t, func(t *testing.T, kind Kind) {
		st := openTestStore(t, t.TempDir(), kind)
		markBootstrapped(t, st)
		if err := errors.Join(st.Stable.SetUint64(raftTermKey, 7), st.stable.setVote(7, []byte("n2:8401"))); err != nil {
			t.Fatal(err)
		}
		for i := uint64(1); i <= 40; i += 4 {
			appendEntries(t, st.Log, i, i+3, 1)
		}
		takeSnapshot(t, st, 10, 1)
		if err := st.Log.DeleteRange(1, 8); err != nil {
			t.Fatal(err)
		}
		st.Close()
		bits, every := 18, 3
		if os.Getenv("HIGHWATER_SOAK") != "" {
			bits, every = 2000, 1
		}
		refused := 0
		const rootSum = 16 + 56 // of the first page of bolt's files, and of the second
		for _, name := range filesBelow(t, st.dir) {
			whole, err := os.ReadFile(filepath.Join(st.dir, name))
			if err != nil {
				t.Fatal(err)
			}
			try := func(what string, b []byte) {
				t.Helper()
				dir := t.TempDir()
				if err := os.CopyFS(dir, os.DirFS(st.dir)); err != nil {
					t.Fatal(err)
				}
				if err := os.WriteFile(filepath.Join(dir, name), b, 0o600); err != nil {
					t.Fatal(err)
				}
				again, err := openSmall(dir, kind)
				if err != nil {
					refused++
					if !strings.Contains(hint.Of(err), "--join") {
						t.Errorf("%s of %s: refused, and not what to do: %v", what, name, err)
					}
					return
				}
				defer again.Close()
				if last, err := again.Log.LastIndex(); err != nil || last != 40 {
					t.Errorf("%s of %s: the last entry is %d, %v", what, name, last, err)
				}
				for i := uint64(11); i <= 40; i++ {
					var e raft.Log
					if err := again.Log.GetLog(i, &e); err != nil || !bytes.Equal(e.Data, entry(i, 1).Data) || e.Term != 1 {
						t.Errorf("%s of %s: entry %d: %v, %+v", what, name, i, err, e)
					}
				}
				if _, err := again.LastMembership(); err != nil {
					t.Errorf("%s of %s: %v", what, name, err)
				}
				if meta, err := again.NewestSnapshot(); err != nil || meta.Index != 10 || !reflect.DeepEqual(meta.Configuration, threeMembers) {
					t.Errorf("%s of %s: %+v, %v", what, name, meta, err)
				}
				// A candidate's address with trailing bytes matches no node, so no second vote is cast.
				term, termErr := again.Stable.GetUint64(raftTermKey)
				voted, votedErr := again.Stable.GetUint64(lastVoteTermKey)
				cand, candErr := again.Stable.Get(lastVoteCandKey)
				if err := errors.Join(termErr, votedErr, candErr); err != nil || term != 7 || voted != 7 || !bytes.HasPrefix(cand, []byte("n2:8401")) {
					t.Errorf("%s of %s: term %d, and a vote in term %d for %q: %v", what, name, term, voted, cand, err)
				}
			}
			for _, value := range []string{"n2:8401", "LastVoteTerm", "LastVoteCand", "CurrentTerm", string(entry(9, 1).Data)} { // that entry is in the snapshot, too
				for at := range len(whole) {
					if bytes.HasPrefix(whole[at:], []byte(value)) {
						for k := 0; k < len(value)+8; k += every {
							flipped := bytes.Clone(whole)
							flipped[at+k] ^= 1
							try(fmt.Sprintf("%.12q, byte %d", value, k), flipped)
						}
					}
				}
			}
			used := len(bytes.TrimRight(whole, "\x00"))
			for n := range bits {
				at := n * used * 8 / bits
				flipped := bytes.Clone(whole)
				flipped[at/8] ^= 1 << (at % 8)
				try(fmt.Sprintf("bit %d", at), flipped)
			}
			if strings.HasSuffix(name, ".db") {
				for page := range 2 {
					flipped := bytes.Clone(whole)
					flipped[page*os.Getpagesize()+rootSum] ^= 1
					try(fmt.Sprintf("root %d", page), flipped)
				}
			}
			if strings.HasSuffix(name, ".wal") {
				for n := range 8 {
					try(fmt.Sprintf("the first %d eighths", n), whole[:len(whole)/64*n*8])
				}
				try("no byte", nil)
			}
			for n := range bits / 6 {
				at := n * used * 6 / bits
				try(fmt.Sprintf("without byte %d", at), append(bytes.Clone(whole[:at]), whole[at+1:]...))
			}
		}
		for _, name := range filesBelow(t, st.dir) {
			if strings.HasPrefix(name, snapshotDir) || name == logEndFile {
				continue
			}
			dir := t.TempDir()
			if err := errors.Join(os.CopyFS(dir, os.DirFS(st.dir)), os.Remove(filepath.Join(dir, name))); err != nil {
				t.Fatal(err)
			}
			_, err := openSmall(dir, kind)
			nodetest.WantError(t, err, "--join")
		}
		if refused == 0 {
			t.Error("no damage was found")
		}
	})
}

func filesBelow(t *testing.T, dir string) (names []string) {
	t.Helper()
	err := fs.WalkDir(os.DirFS(dir), ".", func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			names = append(names, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return names
}

// A disk that has lost the log's last writes can return zeros, which look like unused space. Entries that the node
// itself truncated do not count as lost: see TestLogAgainstModel.
func TestLostEndOfTheLog(t *testing.T) {
	st := openTestStore(t, t.TempDir(), WAL)
	markBootstrapped(t, st)
	appendEntries(t, st.Log, 1, 4, 1)
	segments, err := filepath.Glob(filepath.Join(st.dir, walDir, "*.wal"))
	if err != nil || len(segments) != 1 {
		t.Fatal(segments, err)
	}
	was, err := os.ReadFile(segments[0])
	if err != nil {
		t.Fatal(err)
	}
	appendEntries(t, st.Log, 5, 9, 1)
	st.Close()
	if err := os.WriteFile(segments[0], was, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := openSmall(st.dir, WAL); err == nil || !strings.Contains(err.Error(), "ends at entry 4 instead of 9") {
		t.Errorf("%v", err)
	}
}
