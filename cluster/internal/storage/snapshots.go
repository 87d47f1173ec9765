package storage

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/task"
	"github.com/highwater/highwater/internal/durable"
)

// Snapshots is Raft's file snapshot store, with control over what Raft installs.
//
// A leader can send a snapshot whose entries the follower's log already has. Raft would install it, moving the state
// machine back and deleting acknowledged entries. The Raft paper keeps the log instead (figure 13, step 6), so Create
// refuses such a snapshot. The check is in Create because Raft calls that method on the goroutine that appends to the
// log.
type Snapshots struct {
	*raft.FileSnapshotStore
	store *Store
	dir   string

	// Exclusive must be held while the node takes a snapshot, until Raft has recorded it. If that snapshot finished
	// after a newer one was installed, Raft would take the older index for its last and vote for candidates that lack
	// acknowledged entries (raft v1.7.3, setLastSnapshot).
	Exclusive task.Lock
	refused   task.Signal

	newestDir atomic.Pointer[string] // the directory of the snapshot that the next start needs, if any

	mu         sync.Mutex
	installing *Installation
}

// Installation describes what happened to a received snapshot.
type Installation struct {
	index, term uint64
	dir         string // where the snapshot is stored, once Raft has created it
	Covered     bool   // not installed, because the node already has all of the snapshot
	Diverged    bool   // the log reached the snapshot's index with different entries
}

var errCovered = errors.New("the log already covers this snapshot")

func (s *Store) openSnapshots() error {
	path := filepath.Join(s.dir, snapshotDir)
	if err := durable.MakeDir(path); err != nil {
		return err
	}
	if err := removePartial(path); err != nil {
		return err
	}
	files, err := raft.NewFileSnapshotStoreWithLogger(s.dir, keptSnapshots, s.logger.Named("snapshot"))
	if err != nil {
		return err
	}
	s.Snapshots = &Snapshots{FileSnapshotStore: files, store: s, dir: path, Exclusive: make(task.Lock, 1), refused: task.NewSignal()}
	// Discard each snapshot that was received from a leader but never installed. Its marker file names the log's last
	// index at that time. If the index has changed since, keep the snapshot: an older version, which ignores the
	// marker, has run and used it.
	for _, mark := range s.Snapshots.marks() {
		if filepath.Base(mark) == fmt.Sprint(receivedMark, s.end.last) {
			s.logger.Warn("discarding a received snapshot that was not installed", "snapshot", filepath.Dir(mark))
			err = errors.Join(err, s.Snapshots.discard(filepath.Dir(mark)))
		}
	}
	return err
}

// receivedMark, followed by the log's last index, is the name of an empty file in a snapshot's directory. The file
// marks a received snapshot that the state machine has not read yet. Nothing depends on such a snapshot and it may be
// unreadable, so the next start discards it.
const receivedMark = "received-after-"

func (s *Snapshots) marks() []string {
	found, _ := fs.Glob(os.DirFS(s.dir), "*/"+receivedMark+"*") // the pattern is valid
	for i := range found {
		found[i] = filepath.Join(s.dir, found[i])
	}
	return found
}

// removePartial deletes unfinished snapshots, which Raft never does. At most one is written at a time.
func removePartial(dir string) error {
	partial, err := filepath.Glob(filepath.Join(dir, "*.tmp"))
	for _, path := range partial {
		// Raft leaves the file open after a failed write, so unlinking would free no space.
		_ = os.Truncate(filepath.Join(path, stateFile), 0)
		err = errors.Join(err, os.RemoveAll(path))
	}
	return err
}

// Install installs a received snapshot by calling install. That function must pass the snapshot to Raft, wait for
// Raft's response, and report whether the response is an error. While the node is taking a snapshot of its own, Install
// fails without calling install.
//
// Install deletes a snapshot that Raft has stored but could not install. Raft would keep that snapshot, and the node
// would take it for part of its state, and acknowledge the leader's next copy without installing the copy.
func (s *Snapshots) Install(index, term uint64, install func() (failed bool)) (Installation, error) {
	if !s.Exclusive.TryLock() {
		s.refused.Notify()
		return Installation{}, errors.New("this node is taking a snapshot of its own")
	}
	defer s.Exclusive.Unlock()
	select {
	case <-s.refused: // clear any earlier signal for Refused, because this snapshot is accepted
	default:
	}
	in := &Installation{index: index, term: term}
	s.mu.Lock()
	s.installing = in
	s.mu.Unlock()
	before := s.newestDir.Load()
	failed := install()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.installing = nil
	if failed && in.dir != "" && exists(in.dir) {
		s.newestDir.Store(before)
		if err := s.discard(in.dir); err != nil {
			s.store.Fail(fmt.Errorf("cannot delete a snapshot that was not installed: %w", err))
		}
	}
	return *in, nil
}

// Refused returns a channel that has a value if Install has refused a snapshot because the node was taking its own, and
// Install has not accepted a snapshot since.
func (s *Snapshots) Refused() <-chan struct{} { return s.refused }

// discard deletes a finished snapshot. It renames the directory first, so that a crash leaves either the whole snapshot
// or one that counts as unfinished.
func (s *Snapshots) discard(dir string) error {
	if err := os.Rename(dir, dir+".tmp"); err != nil {
		return err
	}
	return errors.Join(durable.SyncDir(s.dir), removePartial(s.dir))
}

// Create implements raft.SnapshotStore.
func (s *Snapshots) Create(version raft.SnapshotVersion, index, term uint64,
	configuration raft.Configuration, configurationIndex uint64, trans raft.Transport,
) (raft.SnapshotSink, error) {
	if err := s.store.checkOpen(filepath.Join(s.store.dir, stableFile)); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	in := s.installing
	received := in != nil && in.index == index && in.term == term
	if received {
		covered, reaches, err := s.covers(index, term)
		in.Covered = covered
		if err != nil || covered {
			return nil, cmp.Or(err, errCovered)
		}
		in.Diverged = reaches
	}
	sink, err := s.FileSnapshotStore.Create(version, index, term, configuration, configurationIndex, trans)
	if err != nil {
		return nil, errors.Join(err, removePartial(s.dir))
	}
	dir := filepath.Join(s.dir, sink.ID())
	if received {
		in.dir = dir
		last, err := s.store.Log.LastIndex()
		mark := filepath.Join(dir+".tmp", fmt.Sprint(receivedMark, last))
		if err = errors.Join(err, os.WriteFile(mark, nil, 0o600), durable.SyncDir(dir+".tmp")); err != nil {
			return nil, errors.Join(err, sink.Cancel())
		}
	}
	return &checksumSink{SnapshotSink: sink, dir: dir, store: s.store}, nil
}

// covers reports whether the node's own log or snapshots already have every entry of a received snapshot that ends at
// index and term. reaches reports whether they extend to that index, even with other entries.
func (s *Snapshots) covers(index, term uint64) (covered, reaches bool, err error) {
	own, err := s.List()
	if err != nil {
		return false, false, err
	}
	for _, meta := range own {
		if meta.Index >= index {
			return true, true, nil
		}
	}
	first, last, err := bounds(s.store.Log)
	if err != nil || last < index {
		return false, false, err
	}
	if first > index {
		return false, true, nil
	}
	var entry raft.Log
	if err := s.store.Log.GetLog(index, &entry); err != nil {
		return false, true, err
	}
	return entry.Term == term, true, nil
}

// Newest returns the newest snapshot's metadata, or nil, without verifying the snapshot again.
func (s *Snapshots) Newest() (*raft.SnapshotMeta, error) {
	all, err := s.List()
	if len(all) == 0 {
		return nil, err
	}
	return all[0], nil
}

// Open implements raft.SnapshotStore. If the snapshot is unreadable, Open requests a new snapshot, because a follower
// may need one.
func (s *Snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, r, err := s.FileSnapshotStore.Open(id)
	if err != nil {
		s.store.replaceCorrupt(filepath.Join(s.dir, id), err)
	}
	return meta, r, err
}

// checksumSink adds the metadata checksum to a finished snapshot and deletes a failed one. Raft v1.7.3 would leave a
// failed snapshot behind and keep a full disk full.
type checksumSink struct {
	raft.SnapshotSink
	dir   string
	store *Store
}

// Close succeeds once the snapshot is in place, even if the checksum cannot be written.
func (s *checksumSink) Close() error {
	if hook := s.store.gate.hook; hook != nil {
		if err := hook(); err != nil {
			return errors.Join(err, s.Cancel())
		}
	}
	if err := s.SnapshotSink.Close(); err != nil {
		return errors.Join(err, removePartial(filepath.Dir(s.dir)))
	}
	s.store.Snapshots.newestDir.Store(&s.dir)
	if err := writeMetaChecksum(s.dir); err != nil {
		s.store.logger.Warn("cannot write snapshot metadata checksum", "snapshot", s.dir, "error", err)
	}
	return nil
}

func (s *checksumSink) Cancel() error {
	return errors.Join(s.SnapshotSink.Cancel(), removePartial(filepath.Dir(s.dir)))
}
