package storage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/member"
)

// NewestSnapshot verifies and returns the newest snapshot, or nil if there is none. Raft would skip an
// unreadable one and silently fall back to older state.
func (s *Store) NewestSnapshot() (*raft.SnapshotMeta, error) {
	path := filepath.Join(s.dir, snapshotDir)
	entries, err := os.ReadDir(path)
	if err != nil {
		return nil, err
	}
	var newest string
	var newestTerm, newestIndex, newestMS uint64
	for _, e := range entries {
		if !e.IsDir() {
			continue
		}
		var term, index, ms uint64
		if _, err := fmt.Sscanf(e.Name(), "%d-%d-%d", &term, &index, &ms); err != nil {
			return nil, fmt.Errorf("%s is not a snapshot", filepath.Join(path, e.Name()))
		}
		if newest == "" || slices.Compare([]uint64{term, index, ms}, []uint64{newestTerm, newestIndex, newestMS}) > 0 {
			newest, newestTerm, newestIndex, newestMS = e.Name(), term, index, ms
		}
	}
	if newest == "" {
		return nil, nil
	}
	meta, r, err := s.Snapshots.Open(newest)
	if err != nil {
		return nil, s.lost(filepath.Join(path, newest), fmt.Sprintf("cannot be read (%v)", err))
	}
	r.Close()
	if err := checkMeta(filepath.Join(path, newest)); err != nil {
		return nil, s.lost(filepath.Join(path, newest), fmt.Sprintf("is corrupt (%v)", err))
	}
	if meta.Index != newestIndex || meta.Term != newestTerm {
		return nil, s.lost(filepath.Join(path, newest), fmt.Sprintf("has index %d and term %d", meta.Index, meta.Term))
	}
	return meta, nil
}

// reconcile makes the log consistent with the newest snapshot before Raft starts.
//
// Raft stores a received snapshot before it empties the log. After a crash in between, raft-wal would reject
// the next entry as a gap forever. So the log is emptied here if it ends before the snapshot or conflicts
// with it; a conflicting entry and its successors were never committed.
//
// A gap before the first log entry means that state was lost.
func (s *Store) reconcile() error {
	snapshot, err := s.NewestSnapshot()
	if err != nil {
		return err
	}
	if snapshot != nil {
		s.Snapshots.newestDir.Store(new(filepath.Join(s.Snapshots.dir, snapshot.ID)))
	}
	first, last, err := bounds(s.Log)
	if err != nil {
		return fmt.Errorf("log in %s: %w", s.dir, err)
	}
	path := "the log in " + s.dir

	start := uint64(1) // the first entry that the log must have, because no snapshot covers it
	if snapshot != nil {
		start = snapshot.Index + 1
	}
	switch {
	case snapshot == nil && last == 0 && s.record.Load().Bootstrapped:
		return s.lost(path, "is empty")
	case last != 0 && first > start:
		return s.lost(path, fmt.Sprintf("starts at entry %d, and entries from %d on are missing", first, start))
	case last == 0:
		return nil
	case snapshot != nil:
		fits := last >= snapshot.Index
		if fits && first <= snapshot.Index {
			var entry raft.Log
			if err := s.Log.GetLog(snapshot.Index, &entry); err != nil {
				return s.lost(path, fmt.Sprintf("cannot be read at entry %d (%v)", snapshot.Index, err))
			}
			fits = entry.Term == snapshot.Term
		}
		if !fits {
			s.logger.Warn("discarding a log that a received snapshot replaced",
				"snapshot_index", snapshot.Index, "log_first", first, "log_last", last)
			return s.Log.DeleteRange(first, last)
		}
	}
	// Raft reads these entries next, and would panic on an unreadable one.
	for index := start; index <= last; index++ {
		var entry raft.Log
		err := s.Log.GetLog(index, &entry)
		if err == nil && entry.Index != index {
			err = fmt.Errorf("holds entry %d", entry.Index)
		}
		if err != nil {
			return s.lost(path, fmt.Sprintf("cannot be read at entry %d (%v)", index, err))
		}
	}
	return nil
}

// LastMembership returns the index of the last configuration that includes this node, or 0. Entries that the
// snapshot covers need not be readable.
func (s *Store) LastMembership() (uint64, error) {
	own := s.Identity().ServerID()
	meta, err := s.Snapshots.Newest()
	if err != nil {
		return 0, err
	}
	first, last, err := bounds(s.Log)
	if err != nil {
		return 0, err
	}
	for i := last; i >= first && i > 0; i-- {
		var entry raft.Log
		if err := s.Log.GetLog(i, &entry); err != nil {
			if meta != nil && i <= meta.Index {
				break
			}
			return 0, err
		}
		if entry.Type == raft.LogConfiguration && member.FromRaft(raft.DecodeConfiguration(entry.Data)).Has(own) {
			return i, nil
		}
	}
	if meta == nil || !member.FromRaft(meta.Configuration).Has(own) {
		return 0, nil
	}
	return meta.ConfigurationIndex, nil
}

// Replayed is the result of [Store.Replay]: the last entry that was applied, and the cluster's members at that point.
type Replayed struct {
	Index, Term uint64
	Members     member.List
}

// Replay applies the newest snapshot and all later entries, committed or not, to machine. It stops at the
// first entry for which Apply returns an error.
func (s *Store) Replay(machine raft.FSM) (r Replayed, err error) {
	meta, err := s.NewestSnapshot()
	if err != nil {
		return r, err
	}
	if meta != nil {
		_, body, err := s.Snapshots.Open(meta.ID)
		if err != nil {
			return r, err
		}
		if err := errors.Join(machine.Restore(body), body.Close()); err != nil {
			return r, err
		}
		r = Replayed{meta.Index, meta.Term, member.FromRaft(meta.Configuration)}
	}
	last, err := s.Log.LastIndex()
	if err != nil {
		return r, err
	}
	for i := r.Index + 1; i <= last; i++ {
		var entry raft.Log
		if err := s.Log.GetLog(i, &entry); err != nil {
			return r, s.lost(s.dir, fmt.Sprintf("cannot be read at entry %d (%v)", i, err))
		}
		switch entry.Type {
		case raft.LogCommand:
			if err, failed := machine.Apply(&entry).(error); failed {
				return r, err
			}
		case raft.LogConfiguration:
			r.Members = member.FromRaft(raft.DecodeConfiguration(entry.Data))
		}
		r.Index, r.Term = i, entry.Term
	}
	return r, nil
}
