package storage

import (
	"encoding/binary"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

const logEndFile = "log-end"

// The file has two records, each an index and its checksum. v0.3.0 and older use only the first.
const (
	recordBytes     = 12
	lastRecord      = 0 * recordBytes
	committedRecord = 1 * recordBytes
)

// logEnd records the index of the last log entry. Some disks return zeros for lost writes, so without it a
// log that lost its tail would look like a shorter, intact one. It also records how far the log is known to be
// committed, which Raft forgets at a restart.
//
// It is written after the log and without fsync, so a power failure can leave lower values. They are never too
// high: they are lowered durably before entries are deleted.
type logEnd struct {
	*os.File
	committed atomic.Uint64
}

// Committed returns an index up to which the log is committed, or 0.
func (s *Store) Committed() uint64 { return s.end.committed.Load() }

// SetCommitted raises Committed. The next write of the log stores it, and must not be concurrent with this call.
func (s *Store) SetCommitted(index uint64) { s.end.committed.Store(max(index, s.Committed())) }

func (e *logEnd) open(dir string) (err error) {
	e.File, err = os.OpenFile(filepath.Join(dir, logEndFile), os.O_RDWR|os.O_CREATE, 0o600)
	return err
}

// read returns the index in a record, or 0 if it is unknown.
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
	committed := min(e.committed.Load(), last)
	e.committed.Store(committed)
	b := make([]byte, 0, 2*recordBytes)
	for _, index := range [...]uint64{last, committed} {
		b = binary.LittleEndian.AppendUint64(b, index)
		b = binary.LittleEndian.AppendUint32(b, crc32.Checksum(b[len(b)-8:], castagnoli))
	}
	_, err := e.WriteAt(b, 0)
	return err
}

// lower must be called before the entries from first to last are deleted.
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
