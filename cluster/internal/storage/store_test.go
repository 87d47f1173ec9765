package storage

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
	"pgregory.net/rapid"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/cluster/internal/nodetest"
	"github.com/highwater/highwater/internal/durable"
)

func openSmall(dir string, kind Kind) (*Store, error) {
	return Open(Options{Dir: dir, Kind: kind, SegmentBytes: smallSegment})
}

// smallSegment makes raft-wal change its segment every few entries.
const smallSegment = 4 << 10

var bothKinds = []Kind{WAL, Bolt}

func eachKind(t *testing.T, f func(t *testing.T, kind Kind)) {
	for _, kind := range bothKinds {
		t.Run(string(kind), func(t *testing.T) {
			t.Parallel()
			f(t, kind)
		})
	}
}

func openTestStore(t testing.TB, dir string, kind Kind) *Store {
	t.Helper()
	st, err := openSmall(dir, kind)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { st.Close() })
	return st
}

// reopen closes and opens again, as a restart does.
func reopen(t testing.TB, st *Store) *Store {
	t.Helper()
	if err := st.Close(); err != nil {
		t.Fatal(err)
	}
	return openTestStore(t, st.dir, st.record.Load().LogStore)
}

func entry(index, term uint64) *raft.Log {
	return &raft.Log{Index: index, Term: term, Type: raft.LogCommand, Data: bytes.Repeat([]byte{byte(index)}, 100)}
}

func appendEntries(t testing.TB, log raft.LogStore, first, last, term uint64) {
	t.Helper()
	var entries []*raft.Log
	for i := first; i <= last; i++ {
		entries = append(entries, entry(i, term))
	}
	if err := log.StoreLogs(entries); err != nil {
		t.Fatal(err)
	}
}

func wantLog(t testing.TB, log raft.LogStore, first, last uint64) {
	t.Helper()
	f, err := log.FirstIndex()
	if err != nil {
		t.Fatal(err)
	}
	l, err := log.LastIndex()
	if err != nil {
		t.Fatal(err)
	}
	if f != first || l != last {
		t.Fatalf("log is %d to %d, want %d to %d", f, l, first, last)
	}
}

var threeMembers = raft.Configuration{Servers: []raft.Server{{ID: "n1.a", Address: "n1:8401"}, {ID: "n2.b", Address: "n2:8401"}, {ID: "n3.c", Address: "n3:8401"}}}

func takeSnapshot(t testing.TB, st *Store, index, term uint64) string {
	t.Helper()
	sink, err := st.Snapshots.Create(1, index, term, threeMembers, 1, nullTransport{})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := sink.Write([]byte("state")); err != nil {
		t.Fatal(err)
	}
	if err := sink.Close(); err != nil {
		t.Fatal(err)
	}
	return sink.ID()
}

// nullTransport only encodes a configuration's addresses.
type nullTransport struct{ raft.Transport }

func (nullTransport) EncodePeer(_ raft.ServerID, addr raft.ServerAddress) []byte { return []byte(addr) }

// markBootstrapped makes the node a member of a cluster, without changing its log.
func markBootstrapped(t testing.TB, st *Store) {
	t.Helper()
	if err := st.Stable.SetUint64(raftTermKey, 1); err != nil {
		t.Fatal(err)
	}
	m := member.Member{ID: "n1", Instance: st.Identity().Instance, ClusterAddr: "n1:8401"}
	id := member.Identity{NodeID: "n1", ClusterID: member.List{m}.ClusterID(), Initial: member.List{m}, Bootstrapped: true}
	if err := st.SaveIdentity(id); err != nil {
		t.Fatal(err)
	}
}

func TestIdentityIsGeneratedOnceAndKept(t *testing.T) {
	eachKind(t, func(t *testing.T, kind Kind) {
		dir := filepath.Join(t.TempDir(), "a", "b")
		st := openTestStore(t, dir, kind)
		if info, err := os.Stat(dir); err != nil || info.Mode().Perm() != 0o700 {
			t.Fatalf("data directory: %v, %v; want mode 0700", info.Mode(), err)
		}
		first := st.Identity()
		if !member.ValidInstance(first.Instance) || first.NodeID != "" || first.ClusterID != "" {
			t.Fatalf("first identity is %+v", first)
		}
		// The node ID may be corrected until the node belongs to a cluster.
		for _, id := range []string{"typo", "n1"} {
			if err := st.AdoptNodeID(id); err != nil {
				t.Fatal(err)
			}
			if st.Identity().NodeID != id {
				t.Fatalf("node ID is %q, want %q", st.Identity().NodeID, id)
			}
		}
		st = reopen(t, st)
		if st.Identity().Instance != first.Instance {
			t.Fatal("another instance ID after a restart")
		}
		appendEntries(t, st.Log, 1, 1, 1)
		markBootstrapped(t, st)
		st = reopen(t, st)
		if got := st.Identity(); got.NodeID != "n1" || !got.Bootstrapped || got.Initial[0].ClusterAddr != "n1:8401" {
			t.Fatalf("identity is %+v", got)
		}
		nodetest.WantError(t, st.AdoptNodeID("n2"), "--node-id", `"n1"`, `"n2"`)
		nodetest.WantError(t, st.AdoptNodeID("n.1"), "--node-id")
		if err := st.AdoptNodeID("n1"); err != nil {
			t.Fatal(err)
		}
	})
}

func TestSecondProcessIsRefusedWithThePath(t *testing.T) {
	eachKind(t, func(t *testing.T, kind Kind) {
		st := openTestStore(t, t.TempDir(), kind)
		// flock belongs to the open file, so a second opening in one process
		// meets the lock as a second process does.
		_, err := openSmall(st.dir, kind)
		nodetest.WantError(t, err, "--data-dir", st.dir, "in use by another process")
	})
}

func TestKindOfLogIsKept(t *testing.T) {
	for i, kind := range bothKinds {
		other := bothKinds[1-i]
		st := openTestStore(t, t.TempDir(), kind)
		st.Close()
		_, err := openSmall(st.dir, other)
		nodetest.WantError(t, err, "--log-store", st.dir, string(kind), string(other))
		reopen(t, st)
	}
	_, err := openSmall(t.TempDir(), "rocks")
	nodetest.WantError(t, err, "--log-store", `"wal"`, `"bolt"`, `"rocks"`)
}

func TestLostPartsAreRefused(t *testing.T) {
	eachKind(t, func(t *testing.T, kind Kind) {
		logPath := boltLogFile
		if kind == WAL {
			logPath = walDir
		}
		removed := func(names ...string) func(*testing.T, string) {
			return func(t *testing.T, dir string) {
				for _, name := range names {
					if err := os.RemoveAll(filepath.Join(dir, name)); err != nil {
						t.Fatal(err)
					}
				}
			}
		}
		tests := []struct {
			name     string
			snapshot bool
			cut      uint64 // entries removed from the front
			breakIt  func(*testing.T, string)
			want     []string
		}{
			{"vote forgotten", false, 0, removed(stableFile), []string{"--data-dir", stableFile, "--join"}},
			{"vote and log lost, snapshot left", true, 0, removed(stableFile, logPath), []string{stableFile, snapshotDir}},
			{"log lost", false, 0, removed(logPath), []string{logPath, "is missing", "remove node n1", "--join"}},
			{"log lost behind a snapshot", true, 0, removed(logPath), []string{logPath, "is missing"}},
			{"snapshots lost", true, 5, removed(snapshotDir), []string{"starts at entry 6", "from 1 on are missing"}},
			{"hole behind the snapshot", true, 15, nil, []string{"starts at entry 16", "from 11 on are missing"}},
			{"entry altered", false, 0, func(t *testing.T, dir string) {
				path := filepath.Join(dir, boltLogFile)
				if kind == WAL {
					segments, _ := filepath.Glob(filepath.Join(dir, walDir, "*.wal"))
					path = segments[0]
				}
				content, err := os.ReadFile(path)
				if err != nil {
					t.Fatal(err)
				}
				changed := bytes.ReplaceAll(content, entry(7, 1).Data, append([]byte{8}, entry(7, 1).Data[1:]...))
				if err := os.WriteFile(path, changed, 0o600); err != nil {
					t.Fatal(err)
				}
			}, []string{"cannot be read at entry 7", "checksum mismatch", "--join"}},
			{"snapshot altered", true, 0, func(t *testing.T, dir string) {
				files, _ := filepath.Glob(filepath.Join(dir, snapshotDir, "*", stateFile))
				if err := os.WriteFile(files[0], []byte("stale"), 0o600); err != nil {
					t.Fatal(err)
				}
			}, []string{snapshotDir, "cannot be read", "--join"}},
			{"snapshot's description lost", true, 0, func(t *testing.T, dir string) {
				files, _ := filepath.Glob(filepath.Join(dir, snapshotDir, "*", "meta.json"))
				if err := os.Remove(files[0]); err != nil {
					t.Fatal(err)
				}
			}, []string{snapshotDir, "cannot be read"}},
		}
		for _, tt := range tests {
			t.Run(tt.name, func(t *testing.T) {
				st := openTestStore(t, t.TempDir(), kind)
				markBootstrapped(t, st)
				appendEntries(t, st.Log, 1, 19, 1)
				appendEntries(t, st.Log, 20, 20, 1)
				if tt.snapshot {
					takeSnapshot(t, st, 10, 1)
				}
				if tt.cut > 0 {
					if err := st.Log.DeleteRange(1, tt.cut); err != nil {
						t.Fatal(err)
					}
				}
				st.Close()
				if tt.breakIt != nil {
					tt.breakIt(t, st.dir)
				}
				_, err := openSmall(st.dir, kind)
				nodetest.WantError(t, err, tt.want...)
				// A refused start must not create a directory that the next start accepts.
				_, again := openSmall(st.dir, kind)
				nodetest.WantError(t, again, tt.want...)
			})
		}
		t.Run("bootstrapped with an empty log", func(t *testing.T) {
			st := openTestStore(t, t.TempDir(), kind)
			markBootstrapped(t, st)
			st.Close()
			_, err := openSmall(st.dir, kind)
			nodetest.WantError(t, err, "is empty", "remove node n1", "--join")
		})
	})
}

// TestSnapshotStoredLogNotYetEmptied starts a node that crashed between storing a received snapshot and emptying its
// log.
func TestSnapshotStoredLogNotYetEmptied(t *testing.T) {
	eachKind(t, func(t *testing.T, kind Kind) {
		tests := []struct {
			name                  string
			logLast, logTerm      uint64
			snapIndex, snapTerm   uint64
			wantFirst, wantedLast uint64
		}{
			{"log ends below the snapshot", 5, 1, 10, 2, 0, 0},
			{"log diverged from the snapshot", 20, 1, 10, 2, 0, 0},
			{"log has the snapshot's entry", 20, 1, 10, 1, 1, 20},
			{"log ends with the snapshot's entry", 10, 1, 10, 1, 1, 10},
		}
		for _, tt := range tests {
			t.Run(tt.name, func(t *testing.T) {
				st := openTestStore(t, t.TempDir(), kind)
				markBootstrapped(t, st)
				appendEntries(t, st.Log, 1, tt.logLast, tt.logTerm)
				takeSnapshot(t, st, tt.snapIndex, tt.snapTerm)
				st = reopen(t, st)
				wantLog(t, st.Log, tt.wantFirst, tt.wantedLast)
				// It catches up: the next entry is the one after what it has.
				next := max(tt.snapIndex, tt.wantedLast) + 1
				appendEntries(t, st.Log, next, next+3, 3)
				st = reopen(t, st)
				_, err := st.Log.LastIndex()
				if err != nil {
					t.Fatal(err)
				}
				var e raft.Log
				if err := st.Log.GetLog(next+3, &e); err != nil || e.Term != 3 {
					t.Fatalf("entry after the restart: %+v, %v", e, err)
				}
			})
		}
	})
}

func TestHalfWrittenSnapshotsAreCleared(t *testing.T) {
	st := openTestStore(t, t.TempDir(), Bolt)
	half := filepath.Join(st.dir, snapshotDir, "1-7-1700000000000.tmp")
	if err := os.Mkdir(half, 0o700); err != nil {
		t.Fatal(err)
	}
	st = reopen(t, st)
	if exists(half) {
		t.Fatal("it is still there")
	}
	if list, err := st.Snapshots.List(); err != nil || len(list) != 0 {
		t.Fatalf("snapshots are %v, %v", list, err)
	}
}

// TestLogAgainstModel applies Raft's log operations in random order, with restarts, and compares the log with a map. It
// covers a segment that is truncated at its end, whose index raft-wal can lose.
func TestLogAgainstModel(t *testing.T) {
	if os.Getenv("HIGHWATER_SOAK") == "" {
		for name, value := range map[string]string{"rapid.checks": "10", "rapid.seed": "1"} {
			setting := flag.Lookup(name).Value
			defer setting.Set(setting.String())
			setting.Set(value)
		}
	}
	for _, kind := range bothKinds {
		t.Run(string(kind), func(t *testing.T) {
			rapid.Check(t, func(rt *rapid.T) { checkLog(t, rt, kind) })
		})
	}
}

func checkLog(t *testing.T, rt *rapid.T, kind Kind) {
	dir, err := os.MkdirTemp(t.TempDir(), "")
	if err != nil {
		rt.Fatal(err)
	}
	var st *Store
	var log raft.LogStore
	stable := raft.NewInmemStore()
	open := func() {
		st = &Store{dir: dir, Stable: stable, logger: hclog.NewNullLogger(), gate: writeGate{logger: hclog.NewNullLogger()}}
		l, err := st.openLog(kind, smallSegment)
		if err != nil {
			rt.Fatal(err)
		}
		if log, err = raft.NewLogCache(8, l); err != nil {
			rt.Fatal(err)
		}
	}
	open()
	defer func() { st.Close(); os.RemoveAll(dir) }()
	terms := map[uint64]uint64{}
	var first, last, term uint64
	next := uint64(1)
	remove := func(from, to uint64) {
		if err := log.DeleteRange(from, to); err != nil {
			rt.Fatal(err)
		}
	}
	rt.Repeat(map[string]func(*rapid.T){
		"append": func(rt *rapid.T) {
			term++
			n := rapid.Uint64Range(1, 40).Draw(rt, "n")
			var entries []*raft.Log
			for i := next; i < next+n; i++ {
				entries = append(entries, entry(i, term))
				terms[i] = term
			}
			if err := log.StoreLogs(entries); err != nil {
				rt.Fatal(err)
			}
			if first == 0 {
				first = next
			}
			last, next = next+n-1, next+n
		},
		"cut front": func(rt *rapid.T) {
			if first == last {
				return
			}
			to := rapid.Uint64Range(first, last-1).Draw(rt, "to")
			remove(first, to)
			first = to + 1
		},
		"cut back": func(rt *rapid.T) {
			if first == last {
				return
			}
			from := rapid.Uint64Range(first+1, last).Draw(rt, "from")
			remove(from, last)
			last, next = from-1, from
		},
		"empty": func(rt *rapid.T) {
			if first == 0 {
				return
			}
			remove(first, last)
			// After a snapshot the log continues further up or, after a
			// divergence, further down.
			next = rapid.Uint64Range(1, last+50).Draw(rt, "next")
			first, last = 0, 0
		},
		"restart": func(rt *rapid.T) {
			if err := st.Close(); err != nil {
				rt.Fatal(err)
			}
			open()
		},
		"": func(rt *rapid.T) {
			f, err1 := log.FirstIndex()
			l, err2 := log.LastIndex()
			if err := errors.Join(err1, err2); err != nil || f != first || l != last {
				rt.Fatalf("log is %d to %d (%v), want %d to %d", f, l, err, first, last)
			}
			for i := first; i <= last && i > 0; i++ {
				var e raft.Log
				if err := log.GetLog(i, &e); err != nil || e.Index != i || e.Term != terms[i] || !bytes.Equal(e.Data, entry(i, 0).Data) {
					rt.Fatalf("entry %d is %d of term %d (%v), want term %d", i, e.Index, e.Term, err, terms[i])
				}
			}
			// raft-wal still reads an entry that was cut from the front of a
			// segment it keeps; Raft does not ask for it.
			if err := log.GetLog(last+1, new(raft.Log)); err == nil {
				rt.Fatalf("entry %d behind the last one is there", last+1)
			}
		},
	})
}

func TestFailedWriteIsReportedOnce(t *testing.T) {
	eachKind(t, func(t *testing.T, kind Kind) {
		st := openTestStore(t, t.TempDir(), kind)
		var got []error
		st.OnFailure(func(err error) { got = append(got, err) })
		st.Close()
		if st.Log.StoreLog(entry(1, 1)) == nil || st.Stable.SetUint64(raftTermKey, 1) == nil {
			t.Fatal("a closed store takes writes")
		}
		if len(got) != 1 || !strings.Contains(got[0].Error(), st.dir) {
			t.Fatalf("reported %v, want one failure with the path", got)
		}
		// A handler that is set after the failure is still called.
		st.OnFailure(func(err error) { got = append(got, err) })
		if len(got) != 2 {
			t.Fatalf("reported %v, want the failure again", got)
		}
	})
}

// If the next segment cannot be created or listed, the node exits with that error, and not because the last segment is
// full.
func TestNextSegmentCannotBeMade(t *testing.T) {
	st := openTestStore(t, t.TempDir(), WAL)
	appendEntries(t, st.Log, 1, 1, 1)
	failed := make(chan error, 1)
	st.OnFailure(func(err error) { failed <- err })
	count := 0
	st.gate.hook = func() error {
		count++
		if count > 1 { // the append that fills the first one
			return syscall.ENOSPC
		}
		return nil
	}
	appendEntries(t, st.Log, 2, 40, 1)
	if err := <-failed; !errors.Is(err, syscall.ENOSPC) || !strings.Contains(err.Error(), st.dir) {
		t.Errorf("%v", err)
	}
	nodetest.WantError(t, st.Log.StoreLog(entry(41, 1)), syscall.ENOSPC.Error())
}

// A directory that cannot be created although its parent exists is an error, and is not retried forever.
func TestDataDirThatCannotBeMade(t *testing.T) {
	if err := durable.MakeDir("/proc/self/no-such-folder"); err == nil {
		t.Error("made a folder in /proc")
	}
	dir := filepath.Join(t.TempDir(), "a", "b", "c")
	if err := durable.MakeDir(dir); err != nil || !exists(dir) {
		t.Errorf("makeDir: %v", err)
	}
}

// Only the entry just before the log is synthesized, and only from a snapshot.
func TestEntryBeforeTheLog(t *testing.T) {
	eachKind(t, func(t *testing.T, kind Kind) {
		st := openTestStore(t, t.TempDir(), kind)
		find := func(index uint64) string {
			var e raft.Log
			if err := st.Log.GetLog(index, &e); err == raft.ErrLogNotFound {
				return "none" // Raft compares with ==
			} else if err != nil {
				t.Fatal(err)
			}
			return fmt.Sprintf("%d of %d, %v", e.Index, e.Term, e.Type)
		}
		takeSnapshot(t, st, 8, 3)
		takeSnapshot(t, st, 9, 4)
		if got := find(9); got != "none" {
			t.Errorf("before an empty log: %s", got)
		}
		appendEntries(t, st.Log, 10, 12, 4)
		for index, want := range map[uint64]string{
			7: "none", 8: "none", 9: "9 of 4, LogNoop", 10: "10 of 4, LogCommand", 12: "12 of 4, LogCommand", 13: "none",
		} {
			if got := find(index); got != want {
				t.Errorf("entry %d: %s, want %s", index, got, want)
			}
		}
	})
}

// The log and snapshots are never written to another directory at the same path, such as one that a start without the
// disk has created.
func TestNothingIsWrittenElsewhere(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	s := openTestStore(t, dir, WAL)
	if err := errors.Join(os.Rename(dir, dir+"-away"), os.CopyFS(dir, os.DirFS(dir+"-away"))); err != nil {
		t.Fatal(err)
	}
	before, _ := filepath.Glob(filepath.Join(dir, "*", "*"))
	_, err := s.Snapshots.Create(1, 1, 1, raft.Configuration{}, 1, nil)
	nodetest.WantError(t, err, "not the ones that the node opened")
	files := segments{segment.NewFiler(filepath.Join(dir, walDir), walfs.New()), s, filepath.Join(dir, walDir)}
	_, err = files.Create(types.SegmentInfo{BaseIndex: 1, ID: 1, SizeLimit: segmentBytes})
	nodetest.WantError(t, err, "not the ones that the node opened")
	if there, _ := filepath.Glob(filepath.Join(dir, "*", "*")); len(there) != len(before) {
		t.Errorf("written: %v", there)
	}
}

// Raft reports an installation as failed when it shuts down, while its state machine may still be reading the snapshot.
func TestShutdownDuringAnInstallationIsNoDiskFailure(t *testing.T) {
	st := openTestStore(t, t.TempDir(), WAL)
	appendEntries(t, st.Log, 1, 3, 1)
	unmarking, discarded, loaded := make(chan struct{}), make(chan struct{}), make(chan error)
	_, err := st.Snapshots.Install(10, 1, func() (failed bool) {
		takeSnapshot(t, st, 10, 1)
		st.gate.hook = func() error { close(unmarking); <-discarded; return nil }
		go func() { loaded <- st.SnapshotLoaded() }()
		<-unmarking
		return true
	})
	close(discarded)
	if err = errors.Join(err, <-loaded); err != nil {
		t.Fatal(err)
	}
	wantLog(t, reopen(t, st).Log, 1, 3)
}
