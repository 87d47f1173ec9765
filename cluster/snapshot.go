package cluster

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/cluster/internal/task"
	"github.com/highwater/highwater/fsm"
)

const (
	// A snapshot is taken once the log has grown by snapshotBytes since the last one. Each entry counts as its size
	// plus entryWeight.
	snapshotBytes = 64 << 20
	entryWeight   = 4 << 10
	// shortSegmentWeight is how many bytes a mostly empty log segment counts toward the next snapshot. Such a segment
	// still takes its full size on disk. So three of them trigger a snapshot: together with the current segment, they
	// take snapshotBytes of disk space.
	shortSegmentWeight = snapshotBytes / 3
	// operationWeight sets a second trigger for snapshots, because the time to replay the log depends on the number of
	// operations. Each operation counts as this many bytes. A snapshot is due when their total reaches both
	// snapshotBytes and the size of the last snapshot, so that a large state is not written too often.
	operationWeight = 256
	// trailingBytes of log stay behind a snapshot, for followers that lag a little.
	trailingBytes = snapshotBytes / 8
	// catchUpBytes is how much log is kept behind a snapshot while a follower catches up from an earlier snapshot, if
	// the disk has room. At other times, trailingBytes are kept.
	catchUpBytes = 16 * snapshotBytes
)

// snapshotter takes all of a node's snapshots. Raft's own trigger is disabled, because it ignores the size of
// entries and can overlap with the installation of a received snapshot.
type snapshotter struct {
	node       *viewLayer
	pending    atomic.Int64 // the log's growth since the last snapshot, in bytes; see snapshotBytes
	operations atomic.Int64 // operations applied since the last snapshot
	lastSize   atomic.Int64 // bytes in the last snapshot
	// catchingUp is set while a follower that was sent a snapshot may still need the log entries that follow it.
	catchingUp atomic.Bool
	wake       task.Signal
	counted    atomic.Uint64 // the log index up to which mostly empty segments have been counted
}

// applied counts an applied entry of size bytes toward the next snapshot.
func (s *snapshotter) applied(o fsm.Outcome, size int) {
	operations := 0
	for i := range o.Results {
		operations += max(len(o.Results[i].Batch), 1)
	}
	s.operations.Add(int64(operations))
	s.add(int64(size) + entryWeight)
}

// countSegments brings the next snapshot closer for each mostly empty log segment that ends before index and has not
// been counted yet. Such segments waste disk space until a snapshot lets Raft delete them. The count is not stored,
// because the replay after a restart repeats it.
func (s *snapshotter) countSegments(index uint64) {
	s.add(int64(s.node.store.ShortSegments(s.counted.Swap(index), index)) * shortSegmentWeight)
}

func (s *snapshotter) add(size int64) {
	s.pending.Add(size)
	if s.due() {
		s.wake.Notify()
	}
}

func (s *snapshotter) due() bool {
	return s.pending.Load() >= snapshotBytes ||
		s.operations.Load()*operationWeight >= max(snapshotBytes, s.lastSize.Load())
}

func (s *snapshotter) run() {
	n := s.node
	for {
		select {
		case <-s.wake:
		case <-n.ctx.Done():
			return
		}
		if !s.due() {
			continue
		}
		n.store.Snapshots.Exclusive.Lock()
		s.operations.Store(0)
		err := s.keepTrailing(s.pending.Swap(0))
		if err == nil && n.leader.current().self {
			// Commit an empty entry first, because Raft refuses a snapshot directly after a configuration change.
			err = n.await(n.ctx, n.raft.Load().Barrier(0))
		}
		if err == nil {
			err = n.await(n.ctx, n.raft.Load().Snapshot())
		}
		if n.ctx.Err() != nil {
			// The node is stopping. Leave Snapshots.Exclusive locked, because Raft may still be writing the snapshot.
			return
		}
		n.store.Snapshots.Exclusive.Unlock()
		if err != nil {
			// The snapshot has failed, and Raft has logged why. Try again after some more entries.
			s.pending.Add(snapshotBytes * 3 / 4)
		} else if meta, _ := n.store.Snapshots.Newest(); meta != nil {
			s.lastSize.Store(meta.Size)
		}
	}
}

// keepTrailing tells Raft how many log entries to keep behind the next snapshot. It converts bytesToKeep to a number of
// entries, using the average size of the entries since the last snapshot. size is their total, as counted toward
// snapshotBytes.
func (s *snapshotter) keepTrailing(size int64) error {
	last, err := s.node.store.Snapshots.Newest()
	if err != nil {
		return err
	}
	entries := s.node.raft.Load().AppliedIndex()
	if last != nil {
		entries -= last.Index
	}
	trailing := entries * uint64(s.bytesToKeep()) / uint64(max(size, 1))
	return s.node.transport.Reconfigure(func(c *raft.ReloadableConfig) { c.TrailingLogs = trailing })
}

// bytesToKeep returns how many bytes of log to keep behind the next snapshot. It keeps more while a follower catches
// up, because Raft (v1.7.3, compactLogs) disregards followers when it compacts. Otherwise, a follower that installs
// snapshots more slowly than the leader takes them would always need another.
func (s *snapshotter) bytesToKeep() int64 {
	n := s.node
	if !s.catchingUp.Swap(false) {
		return trailingBytes
	}
	// A follower was recently catching up from a snapshot, so keep a longer log this time. Do that even if all
	// followers are healthy now, because a follower reports healthy a little before it is current. If a follower is
	// still unhealthy, set catchingUp again, so that the next snapshot also keeps a longer log.
	for _, m := range n.members().Without(n.cfg.NodeID) {
		if status, responds := n.peers.Recent(m); responds && !status.Healthy && n.leader.current().self {
			s.catchingUp.Store(true)
		}
	}
	free, err := n.store.FreeBytes()
	if err != nil {
		return trailingBytes
	}
	spare := free - 2*(s.lastSize.Load()+snapshotBytes)
	return max(trailingBytes, min(catchUpBytes, spare/2))
}

// sentSnapshots is the snapshot store as Raft sees it. It tells the snapshotter when one is sent.
type sentSnapshots struct {
	raft.SnapshotStore
	snapshotter *snapshotter
}

// Open implements raft.SnapshotStore. A leader opens a snapshot only to send it.
func (s sentSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if s.snapshotter.node.leader.current().self {
		s.snapshotter.catchingUp.Store(true)
	}
	return s.SnapshotStore.Open(id)
}

// Snapshot implements raft.FSM.
func (r replica) Snapshot() (raft.FSMSnapshot, error) {
	snapshot, err := r.Machine.Snapshot()
	return confirmedSnapshot{snapshot, r.node, r.Info().Index}, err
}

// confirmedSnapshot is a snapshot that is stored only if another voter has computed the same state. A follower that
// installs a snapshot takes over its sender's state and digest. So the snapshot of one diverged node could otherwise
// give that node a majority.
type confirmedSnapshot struct {
	raft.FSMSnapshot
	node  *Node
	index uint64
}

var errUnconfirmedSnapshot = errors.New("no other voter has confirmed this node's state")

// Persist implements raft.FSMSnapshot.
func (s confirmedSnapshot) Persist(sink raft.SnapshotSink) error {
	if !s.confirmed() {
		return errors.Join(errUnconfirmedSnapshot, sink.Cancel())
	}
	return s.FSMSnapshot.Persist(sink)
}

// confirmed reports whether another voter has computed the same state as the snapshot's. It keeps waiting while this
// node applies entries, because a node that lags can compare digests only once it has caught up.
//
// It gives up as soon as the leader tries to send this node a snapshot. This node must refuse the leader's snapshot
// while it takes its own, and each refusal doubles the leader's pause before the next attempt, up to 10 s.
func (s confirmedSnapshot) confirmed() bool {
	n := s.node
	others := n.members().Voters().Without(n.cfg.NodeID)
	if len(others) == 0 {
		return true
	}
	ctx, cancel := context.WithCancel(n.ctx)
	defer cancel()
	agreed := n.collectAgreement(ctx, others, s.index, false)
	for applied := s.index; ; {
		select {
		case <-agreed:
			return true
		case <-ctx.Done():
			return false
		case <-n.store.Snapshots.Refused():
			return false
		case <-time.After(n.pollTimeout()):
		}
		if slices.ContainsFunc(others, func(m member.Member) bool { return n.divergence.agreedAt(m) >= s.index }) {
			return true // the periodic comparison of digests has found a match, although collectAgreement has not
		}
		before := applied
		if applied = n.machine.Info().Index; applied == before {
			return false
		}
	}
}
