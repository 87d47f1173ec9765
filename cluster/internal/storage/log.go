package storage

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/segment"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/internal/durable"
)

// openLog opens the log. A bootstrapped node must have one.
func (s *Store) openLog(kind Kind, segmentBytes int) (*logStore, error) {
	path, proof := filepath.Join(s.dir, boltLogFile), filepath.Join(s.dir, boltLogFile)
	if kind == WAL {
		path, proof = filepath.Join(s.dir, walDir), filepath.Join(s.dir, walDir, walMetaFile)
	}
	if s.record.Load().Bootstrapped && !exists(proof) {
		return nil, s.lost(path, "is missing")
	}
	if kind == Bolt {
		bolt, err := openBoltLog(path)
		if err != nil {
			return nil, s.unreadable(path, err)
		}
		s.closeLog = bolt.Close
		return s.finishOpening(&logStore{LogStore: bolt, path: path, store: s}, proof)
	}
	if err := durable.MakeDir(path); err != nil {
		return nil, err
	}
	used, err := s.Stable.GetUint64(usedSegmentsKey)
	if err == nil || isNotFound(err) { // a missing usedSegmentsKey counts as 0: older versions did not store it
		err = repairTail(path, segmentBytes, used)
	}
	if err != nil {
		return nil, s.unreadable(path, err)
	}
	w, err := wal.Open(path, wal.WithLogger(s.logger.Named("wal")), wal.WithSegmentSize(segmentBytes),
		wal.WithMetaStore(segmentList{&metadb.BoltMetaDB{}, s, path}),
		wal.WithSegmentFiler(segments{segment.NewFiler(path, walfs.New()), s, path}))
	if err != nil {
		return nil, s.unreadable(path, err)
	}
	s.closeLog = w.Close
	return s.finishOpening(&logStore{LogStore: w, path: path, store: s}, proof)
}

// finishOpening checks that the log has not lost its last entries, and records its files for CheckPresent.
func (s *Store) finishOpening(log *logStore, file string) (*logStore, error) {
	if err := s.checkEnd(log); err != nil {
		return nil, err
	}
	return log, errors.Join(s.open.add(file), s.open.add(s.end.Name()))
}

// bounds returns the first and last index of a log, which are 0 if it is empty.
func bounds(log raft.LogStore) (first, last uint64, err error) {
	first, firstErr := log.FirstIndex()
	last, lastErr := log.LastIndex()
	return first, last, cmp.Or(firstErr, lastErr)
}

// checkEnd rejects a log that has lost its last entries.
func (s *Store) checkEnd(log *logStore) (err error) {
	if s.end.File, err = os.OpenFile(filepath.Join(s.dir, logEndFile), os.O_RDWR|os.O_CREATE, 0o600); err != nil {
		return fmt.Errorf("--data-dir: %w", err)
	}
	had, hadErr := s.end.read(lastRecord)
	committed, err := s.end.read(committedRecord)
	if err = cmp.Or(hadErr, err); err != nil {
		return fmt.Errorf("--data-dir: %w", err)
	}
	last, err := log.LastIndex()
	if err != nil {
		return s.unreadable(log.path, err)
	}
	if last < had {
		return s.lost(log.path, fmt.Sprintf("ends at entry %d instead of %d", last, had))
	}
	s.end.last, s.end.committed = last, min(committed, last)
	return nil
}

// logStore wraps Raft's log store. It refuses all writes after one has failed, because Raft itself would continue, with
// a wrong idea of its last entry. It also records the last entry's index in a separate file, so that a lost end of the
// log can be detected.
type logStore struct {
	raft.LogStore
	store *Store
	path  string
}

// GetLog works around two cases in which Raft would stop replicating to a follower.
//
// A corrupt entry is reported as missing, so that a follower that needs it gets a snapshot instead.
//
// The entry just before the log's first entry is made up from the index and term of a snapshot that ends there. A
// leader that missed a response resends the entries after the snapshot. The follower's Raft then looks for the
// snapshot's last entry in the log, and without it would reject every append until the next snapshot. The made-up entry
// must never be replicated; see IsSynthetic.
func (l *logStore) GetLog(index uint64, entry *raft.Log) error {
	err := l.LogStore.GetLog(index, entry)
	if errors.Is(err, errEntryChecksum) && l.store.replaceCorrupt(fmt.Sprintf("entry %d in %s", index, l.path), err) {
		return raft.ErrLogNotFound
	}
	if err == nil || !errors.Is(err, raft.ErrLogNotFound) || l.store.Snapshots == nil || index <= 1 {
		return err
	}
	if first, ferr := l.FirstIndex(); ferr != nil || first != index+1 {
		return err
	}
	kept, lerr := l.store.Snapshots.List()
	if lerr != nil {
		return err
	}
	for _, meta := range kept {
		if meta.Index == index {
			*entry = raft.Log{Index: index, Term: meta.Term, Type: raft.LogNoop, Extensions: []byte(syntheticMark)}
			return nil
		}
	}
	return err
}

const syntheticMark = "synthetic"

// IsSynthetic reports whether GetLog made an entry up from a snapshot, so that only its index and term are true. Such
// an entry can end up in a request to a follower, if the log is compacted while Raft is reading the entries to send.
func IsSynthetic(entry *raft.Log) bool { return string(entry.Extensions) == syntheticMark }

func (l *logStore) StoreLog(entry *raft.Log) error {
	return l.StoreLogs([]*raft.Log{entry})
}

func (l *logStore) StoreLogs(entries []*raft.Log) error {
	return l.store.gate.do(l.path, func() error {
		if err := l.LogStore.StoreLogs(entries); err != nil || len(entries) == 0 {
			return err
		}
		last := entries[len(entries)-1]
		l.store.history.last.Store(&member.Entry{Index: last.Index, Term: last.Term})
		return l.store.end.set(last.Index)
	})
}

func (l *logStore) DeleteRange(first, last uint64) error {
	return l.store.gate.do(l.path, func() error {
		if err := l.store.end.lower(l.LogStore, first, last); err != nil {
			return err
		}
		return l.LogStore.DeleteRange(first, last)
	})
}

// IsMonotonic implements raft.MonotonicLogStore. raft-wal allows no gaps. Bolt is held to the same rule, so
// both logs are empty after a snapshot is installed.
func (l *logStore) IsMonotonic() bool { return true }
