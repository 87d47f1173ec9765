package storage

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/cluster/internal/task"
	"github.com/highwater/highwater/internal/durable"
)

// keptSkips is how many skips of terms a history covers. A history travels in every handshake.
const keptSkips = 32

// history is what the node knows about its branch of the log, even after compaction. Reading it needs no disk.
//
// A node stores a skip of terms before it acknowledges any request from the branch that follows the skip. If the
// snapshot that came with the skip is not installed, TrimHistory can safely forget the skip: the node has acknowledged
// nothing of that branch, and another branch may need the node for a quorum.
type history struct {
	changing  task.Lock
	skips     member.History // the entries around each skip of terms, as stored
	committed member.Entry   // the log has been searched for skips up to here
	known     atomic.Pointer[member.History]
	last      atomic.Pointer[member.Entry]
}

// History returns the entries that identify the node's branch of the log, as of the last Commit. The caller must not
// change the result.
func (s *Store) History() member.History { return *s.history.known.Load() }

// LastEntry returns the last entry of the log or, if that is later, the last entry in History.
func (s *Store) LastEntry() member.Entry {
	return slices.MaxFunc(append(member.History{*s.history.last.Load()}, s.History()...), member.Entry.Compare)
}

func (s *Store) openHistory() error {
	h := &s.history
	h.changing, h.skips = make(task.Lock, 1), ReadNote[member.History](s, noteSkips)
	h.last.Store(new(s.entry(s.end.last)))
	if err := errors.Join(s.SnapshotLoaded(), s.Commit(s.end.committed)); err != nil {
		return err
	}
	return s.TrimHistory()
}

// TrimHistory forgets the skips that came with a snapshot that was not installed. With them, the node would report a
// longer log than it has, and refuse a leader that continues its log after a rollback or a recovery. No snapshot may be
// in the middle of its installation.
func (s *Store) TrimHistory() error {
	var committed uint64
	// Find the last entry of the history that the log has, because the recorded commit index can be lower.
	for _, e := range s.History() {
		if s.entry(e.Index) == e {
			committed = max(committed, e.Index)
		}
	}
	if err := s.Commit(committed); err != nil {
		return err
	}
	h := &s.history
	h.changing.Lock()
	defer h.changing.Unlock()
	if i := slices.IndexFunc(h.skips, func(e member.Entry) bool { return e.Index > h.committed.Index }); i >= 0 {
		return s.setSkips(h.skips[:i])
	}
	return nil
}

// SnapshotLoaded records that the newest snapshot is installed, so that the next start keeps it. It must be called
// after the state machine has read the snapshot, and before Raft empties the log or responds.
func (s *Store) SnapshotLoaded() (err error) {
	for _, mark := range s.Snapshots.marks() {
		err = s.gate.do(mark, func() error {
			if err := cmp.Or(os.Remove(mark), durable.SyncDir(filepath.Dir(mark))); !errors.Is(err, os.ErrNotExist) {
				return err
			}
			return nil // Raft has shut down, so Install has discarded the snapshot
		})
	}
	s.history.changing.Lock()
	if meta, _ := s.Snapshots.Newest(); meta != nil && meta.Index > s.history.committed.Index {
		s.history.committed = member.Entry{Index: meta.Index, Term: meta.Term}
	}
	s.history.changing.Unlock()
	return errors.Join(err, s.Commit(0))
}

// entry returns the index and term of the log's entry at index, or zero if the log lacks it.
func (s *Store) entry(index uint64) member.Entry {
	var e raft.Log
	if index == 0 || s.Log.GetLog(index, &e) != nil {
		return member.Entry{}
	}
	return member.Entry{Index: index, Term: e.Term}
}

// Commit adds to History the log's entries up to index, which must be committed, and others, which are committed
// entries that the log lacks. Any skip of terms among them is stored durably before Commit returns.
func (s *Store) Commit(index uint64, others ...member.Entry) error {
	h := &s.history
	h.changing.Lock()
	defer h.changing.Unlock()
	for end := s.entry(index); end.Index > h.committed.Index; {
		from := h.committed
		h.committed = end
		if end.Term >= from.Term+member.TermStride {
			after := from.Index + uint64(sort.Search(int(end.Index-from.Index), func(i int) bool {
				return s.entry(from.Index+uint64(i)).Term >= from.Term+member.TermStride
			}))
			h.committed = cmp.Or(s.entry(after), end)
			others = append(others, cmp.Or(s.entry(after-1), from), h.committed)
		}
	}
	if len(others) == 0 {
		return s.setSkips(h.skips)
	}
	all := slices.Compact(slices.SortedFunc(slices.Values(slices.Concat(h.skips, others)), member.Entry.Compare))
	return s.setSkips(all[max(0, len(all)-2*keptSkips):])
}

// setSkips stores the skips if they have changed, and publishes the history. The caller holds history.changing.
func (s *Store) setSkips(skips member.History) error {
	h := &s.history
	if !slices.Equal(skips, h.skips) {
		if err := s.SaveNote(noteSkips, skips); err != nil {
			return err
		}
		h.skips = skips
	}
	h.known.Store(new(append(slices.Clip(h.skips), h.committed)))
	return nil
}
