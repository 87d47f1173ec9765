package storage

import (
	"path/filepath"

	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

// usedSegmentsKey holds the ID of the last segment that received entries, plus one.
var usedSegmentsKey = []byte("HighwaterLogSegments")

// segments wraps raft-wal's segment files. It records which are open, and works around two faults of raft-wal:
//
//   - raft-wal creates the next segment in the background, and reports a failure only as "segment is sealed". So
//     segments passes that operation through writeGate, which stops the node with the real cause.
//   - raft-wal lists a segment before creating its file, so it silently recreates a missing last segment and accepts a
//     truncated one. To detect such a loss, the first append to each segment is recorded before it is acknowledged.
type segments struct {
	types.SegmentFiler
	store *Store
	path  string
}

func (s segments) Create(info types.SegmentInfo) (types.SegmentWriter, error) {
	var w types.SegmentWriter
	err := s.store.gate.do(s.path, func() (err error) {
		if err := s.store.checkOpen(filepath.Join(s.path, walMetaFile)); err != nil {
			return err
		}
		w, err = s.SegmentFiler.Create(info)
		return s.opened(info, err)
	})
	return segmentWriter{w, s.store, info.ID}, err
}

func (s segments) RecoverTail(info types.SegmentInfo) (types.SegmentWriter, error) {
	w, err := s.SegmentFiler.RecoverTail(info)
	return segmentWriter{w, s.store, info.ID}, s.opened(info, err)
}

func (s segments) Open(info types.SegmentInfo) (types.SegmentReader, error) {
	r, err := s.SegmentFiler.Open(info)
	return r, s.opened(info, err)
}

func (s segments) Delete(baseIndex, id uint64) error {
	s.store.open.forget(s.file(types.SegmentInfo{BaseIndex: baseIndex, ID: id}))
	return s.SegmentFiler.Delete(baseIndex, id)
}

// opened records a segment as open, unless err says that opening it failed.
func (s segments) opened(info types.SegmentInfo, err error) error {
	if err != nil {
		return err
	}
	return s.store.open.add(s.file(info))
}

func (s segments) file(info types.SegmentInfo) string {
	return filepath.Join(s.path, segment.FileName(info))
}

type segmentWriter struct {
	types.SegmentWriter
	store *Store
	id    uint64
}

func (w segmentWriter) Append(entries []types.LogEntry) error {
	first := w.LastIndex() == 0
	if err := w.SegmentWriter.Append(entries); err != nil || !first {
		return err
	}
	return w.store.Stable.SetUint64(usedSegmentsKey, w.id+1)
}

// segmentList wraps raft-wal's list of segments, which raft-wal updates in the background. It passes those writes
// through writeGate, which detects stalls and failures. It also records which segments are mostly empty, for
// ShortSegments.
type segmentList struct {
	types.MetaStore
	store *Store
	path  string
}

func (l segmentList) Load(dir string) (types.PersistentState, error) {
	list, err := l.MetaStore.Load(dir)
	l.noteShort(list)
	return list, err
}

func (l segmentList) CommitState(list types.PersistentState) error {
	l.noteShort(list)
	return l.store.gate.do(l.path, func() error { return l.MetaStore.CommitState(list) })
}

func (l segmentList) noteShort(list types.PersistentState) {
	var ends []uint64
	for _, info := range list.Segments {
		if !info.SealTime.IsZero() && info.IndexStart < uint64(info.SizeLimit)/2 {
			ends = append(ends, info.MaxIndex)
		}
	}
	l.store.shortEnds.Store(ends)
}

// ShortSegments counts the mostly empty log segments whose last index is at least from, and less than to. Such segments
// waste disk space: raft-wal starts a new segment whenever the end of the log is deleted, and the previous one keeps
// its preallocated size. ShortSegments does no I/O.
func (s *Store) ShortSegments(from, to uint64) (count int) {
	for _, end := range s.shortEnds.Load() {
		if from <= end && end < to {
			count++
		}
	}
	return count
}
