package storage

import (
	"cmp"
	"encoding/binary"
	"hash/crc32"
	"io"
	"os"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

const logEndFile = "log-end"

// The logEndFile has two records: the index of the log's last entry, and the commit index. Each has a checksum. v0.3.0
// and older use only the first record.
const (
	recordBytes     = 12
	lastRecord      = 0 * recordBytes
	committedRecord = 1 * recordBytes
)

// logEnd records the index of the last log entry. Some disks return zeros for lost writes, so without it a
// log that lost its tail would look like a shorter, intact one. It also records how far the log is known to be
// committed, which Raft forgets at a restart.
//
// It is written after the log and mostly without fsync, so a power failure can leave lower values. They are never too
// high: they are lowered durably before entries are deleted.
type logEnd struct {
	*os.File
	pending atomic.Uint64 // the last index given to SetCommitted

	mu              sync.Mutex
	last, committed uint64
}

// SetCommitted makes the next write of the log also record that the entries up to index are committed. It must not wait
// for logEnd.mu, which is held during writes. On a stalled disk Raft would block here, where no timer detects the
// stall.
func (s *Store) SetCommitted(index uint64) { s.end.pending.Store(index) }

// SyncCommitted durably records that the entries up to index are committed. It also updates [Store.History], from which
// other nodes can tell whether this log has diverged from theirs. The log must already have those entries.
func (s *Store) SyncCommitted(index uint64) error {
	e := &s.end
	e.mu.Lock()
	e.committed = max(e.committed, min(index, e.last))
	_, err := e.WriteAt(appendRecord(nil, min(e.committed, e.last)), committedRecord)
	e.mu.Unlock()
	return cmp.Or(err, e.Sync(), s.Commit(index))
}

// read returns the index that the file has at the offset record, or 0 if that record is missing or corrupt.
func (e *logEnd) read(record int64) (uint64, error) {
	b := make([]byte, recordBytes)
	if _, err := e.ReadAt(b, record); err == io.EOF {
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	if crc32.Checksum(b[:8], castagnoli) != binary.LittleEndian.Uint32(b[8:]) {
		return 0, nil
	}
	return binary.LittleEndian.Uint64(b), nil
}

func (e *logEnd) set(last uint64) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.last, e.committed = last, min(max(e.committed, e.pending.Swap(0)), last)
	_, err := e.WriteAt(appendRecord(appendRecord(make([]byte, 0, 2*recordBytes), last), e.committed), 0)
	return err
}

func appendRecord(b []byte, index uint64) []byte {
	b = binary.LittleEndian.AppendUint64(b, index)
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b[len(b)-8:], castagnoli))
}

// lower durably lowers the recorded end of the log, if the entries from first to last include it. It must be called
// before those entries are deleted.
func (e *logEnd) lower(log raft.LogStore, first, last uint64) error {
	begin, end, err := bounds(log)
	if err != nil || last < end {
		return err
	}
	left := uint64(0)
	if first > begin {
		left = first - 1
	}
	if err := e.set(left); err != nil {
		return err
	}
	return e.Sync()
}
