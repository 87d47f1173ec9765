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

// keptSkips is how many of the log's most recent skips of terms (see member.TermStride) a History records. It is small
// because every handshake carries the History.
const keptSkips = 32

// history summarizes the committed log in memory, even after compaction, so that nodes can detect logs that have
// diverged after a restore of storage. It records each skip of terms: the large jump that an election makes if it may
// follow a restore.
//
// A node stores a skip before it acknowledges any entry or snapshot from after that skip. If the skip came with a
// snapshot that is then not installed, TrimHistory forgets it. That is safe, because the node has acknowledged nothing
// after the skip, and a leader with a different log may need the node for a quorum.
type history struct {
	changing  task.Lock
	skips     member.History // the entries before and after each large jump in the log's terms, as on disk
	committed member.Entry   // the last committed entry that has been checked for a jump in terms
	known     atomic.Pointer[member.History]
	last      atomic.Pointer[member.Entry]
}

// History returns the few committed entries from which other nodes can tell whether this node's log has diverged from
// theirs, as of the last call of Commit. The caller must not change the result.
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

// TrimHistory removes from History the entries that were recorded for a received snapshot that was then not installed.
// With them, the node would report a longer log than it has. It would also refuse a leader that continues the node's
// real log after a rollback or a recovery. No snapshot may be in the middle of its installation.
func (s *Store) TrimHistory() error {
	var committed uint64
	// Find the last entry of the History that the log has, and keep everything up to it. The commit index on disk
	// cannot serve as that limit, because it can lag behind entries that are known to be committed.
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
			// The file that marks the snapshot as not yet loaded is already gone. That is no error: Raft has shut down,
			// so Install has discarded the snapshot.
			return nil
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

// Commit updates History with the log's entries up to index, which must be committed. others are further committed
// entries that the log lacks, such as those that a received snapshot covers. Each large jump in terms (see
// member.TermStride) is stored durably before Commit returns.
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

// setSkips stores skips, the entries around each large jump in the log's terms, if they have changed. It then updates
// the result of History. The caller holds history.changing.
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
