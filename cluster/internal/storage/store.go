// Package storage is a node's data directory: identity, term, vote, log and snapshots.
//
// Every write is durable when it returns. Open verifies the directory and refuses one that has lost anything
// that the node acknowledged. After a failed write, all further writes fail.
package storage

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"runtime/debug"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/cluster/internal/task"
	"github.com/highwater/highwater/internal/durable"
	"github.com/highwater/highwater/internal/hint"
)

// Kind selects the library that holds the log. Its value is stored in the identity record.
type Kind string

// The kinds of log.
const (
	WAL  Kind = "wal"
	Bolt Kind = "bolt"
)

// Check returns an error that names --log-store if the kind is unknown.
func (k Kind) Check() error {
	if k != WAL && k != Bolt {
		return fmt.Errorf("--log-store: must be %q or %q, not %q", WAL, Bolt, k)
	}
	return nil
}

const (
	stableFile  = "stable.db" // term, vote, identity
	boltLogFile = "log.db"
	walDir      = "wal"
	walMetaFile = "wal-meta.db" // raft-wal's segment list, in walDir
	// snapshotDir is the directory of the snapshots. The Raft library chooses its name.
	snapshotDir = "snapshots"
	// stateFile is the file with the data of one snapshot. The Raft library chooses its name.
	stateFile = "state.bin"

	// lockTimeout is how long Open waits for another process to release the directory.
	lockTimeout = time.Second
	// keptSnapshots is how many snapshots stay on disk.
	keptSnapshots = 2
	// segmentBytes is the preallocated size of a raft-wal segment.
	segmentBytes = 16 << 20
	// CachedEntries is how many recent log entries stay in memory for lagging followers. One entry can take a MiB or
	// more.
	CachedEntries = 64
)

// Options configure Open.
type Options struct {
	Dir    string
	Kind   Kind
	Logger hclog.Logger // nil discards
	// CachedEntries overrides the constant if not zero.
	CachedEntries int

	// For tests.
	SegmentBytes int          // zero selects the default
	BeforeWrite  func() error // can delay or fail each write of log, term, vote, identity and snapshot
}

// Store is an open data directory.
//
// Term, vote and identity share one file, so a node that loses its vote also loses its identity and cannot
// vote twice in a term.
type Store struct {
	Stable    raft.StableStore // the term and vote; a running Raft must use RaftStable instead
	Log       raft.LogStore
	Snapshots *Snapshots

	dir       string
	logger    hclog.Logger
	gate      writeGate
	stable    *stableStore
	closeLog  func() error
	end       logEnd
	history   history
	open      openFiles
	onCorrupt func()
	shortEnds task.Value[[]uint64] // the last index of each mostly empty log segment; see ShortSegments

	record   task.Value[record] // the identity record, as on disk
	updating task.Lock          // held while the identity record is being changed
	nodeID   task.Value[string] // the node ID given at this start
}

// Exists reports whether dir holds a node's data.
func Exists(dir string) bool { return exists(filepath.Join(dir, stableFile)) }

// Open opens or creates a data directory. It refuses one that is in use, has another kind of log, or has lost
// state (*LostError).
func Open(o Options) (_ *Store, err error) {
	if err := o.Kind.Check(); err != nil {
		return nil, err
	}
	if err := durable.MakeDir(o.Dir); err != nil {
		return nil, fmt.Errorf("--data-dir: %w", err)
	}
	o.Logger = cmp.Or(o.Logger, hclog.NewNullLogger())
	s := &Store{dir: o.Dir, logger: o.Logger, gate: writeGate{logger: o.Logger, hook: o.BeforeWrite}}
	s.updating = make(task.Lock, 1)
	// Report a corrupt Bolt file as lost state instead of crashing. Bolt panics on a corrupt page, and a missing page
	// causes a memory fault, which SetPanicOnFault turns into a panic. The store is not closed after a panic, because
	// Bolt still holds its locks and Close would hang.
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			err = s.lost(s.dir, fmt.Sprintf("is corrupt (%v)", p))
		} else if err != nil {
			s.Close()
		}
	}()

	if err := s.openStable(o.Kind); err != nil {
		return nil, err
	}
	log, err := s.openLog(o.Kind, cmp.Or(o.SegmentBytes, segmentBytes))
	if err != nil {
		return nil, err
	}
	log.LogStore = checksumLog{log.LogStore}
	if s.Log, err = raft.NewLogCache(cmp.Or(o.CachedEntries, CachedEntries), log); err != nil {
		return nil, err
	}
	if err := s.openSnapshots(); err != nil {
		return nil, err
	}
	if err := s.reconcile(); err != nil {
		return nil, err
	}
	return s, s.openHistory()
}

// Dir returns the path of the data directory.
func (s *Store) Dir() string { return s.dir }

// Close closes the store. Raft must have shut down. It is idempotent.
func (s *Store) Close() error {
	var errs []error
	if s.closeLog != nil {
		errs = append(errs, s.closeLog())
	}
	if s.stable != nil {
		errs = append(errs, s.stable.db.Close())
	}
	if s.end.File != nil {
		errs = append(errs, s.end.Close())
		s.end.File = nil
	}
	return errors.Join(errs...)
}

// LostError reports that part of the node's state is missing or corrupt.
type LostError struct{ Detail string }

func (e *LostError) Error() string { return "acknowledged data is lost: " + e.Detail }

// lost returns a *LostError with the remedy for a member of a working cluster.
func (s *Store) lost(path, what string) error {
	name := "the node"
	if s.record.Load().NodeID != "" {
		name = "node " + s.record.Load().NodeID
	}
	return hint.With(&LostError{path + " " + what},
		"remove %s from the cluster, empty %s, then start it with --join"+member.WithoutQuorum, name, s.dir)
}

// unreadable classifies a read error. A system error may be temporary; anything else is corruption.
func (s *Store) unreadable(path string, err error) error {
	var system syscall.Errno
	if errors.As(err, &system) && system != syscall.ENOENT {
		return fmt.Errorf("%s: %w", path, err)
	}
	return s.lost(path, fmt.Sprintf("cannot be read (%v)", err))
}

// OnCorrupt sets the function that requests a new snapshot when a running node finds corrupt data. Call it
// before Raft starts. f must not block.
func (s *Store) OnCorrupt(f func()) { s.onCorrupt = f }

// replaceCorrupt requests a new snapshot to replace unreadable data, which a running node still has in memory. It
// returns false if OnCorrupt has set no function to make the request.
func (s *Store) replaceCorrupt(what string, err error) bool {
	if s.onCorrupt == nil {
		return false
	}
	s.logger.Error("found corrupt data; replacing it with a new snapshot", "corrupt", what, "error", err)
	s.onCorrupt()
	return true
}
