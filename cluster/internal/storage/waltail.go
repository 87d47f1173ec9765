package storage

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"time"

	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

// repairTail fixes two states in which raft-wal v0.4.1 rejects every append with "segment is sealed". It runs before
// the log is opened and changes nothing that was acknowledged. Both follow the append that fills a segment, which also
// writes the segment's index and so closes (seals) the segment:
//
//   - The process exited before the background update of the segment list, so the next segment is never started.
//     repairTail completes the update.
//   - The append was only partly written. raft-wal drops its entries, but still finds the index and takes the segment
//     for sealed. repairTail zeroes everything after the last complete append.
//
// used is the value of usedSegmentsKey, or 0, and shows whether the last segment has received entries. If it has, an
// empty or truncated segment is an error. Otherwise, a segment that a full disk left short is recreated.
func repairTail(dir string, segmentBytes int, used uint64) error {
	if !exists(filepath.Join(dir, walMetaFile)) {
		return nil
	}
	meta := &metadb.BoltMetaDB{}
	state, err := meta.Load(dir)
	if err != nil {
		return err
	}
	defer meta.Close()
	if len(state.Segments) == 0 {
		return nil
	}
	last := &state.Segments[len(state.Segments)-1]
	if !last.SealTime.IsZero() {
		return nil
	}
	path := filepath.Join(dir, segment.FileName(*last))
	hadEntries := used == last.ID+1
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if errors.Is(err, os.ErrNotExist) && !hadEntries {
		return nil // the last segment is missing but never had entries, so raft-wal can safely create it
	}
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	short := info.Size() < int64(last.SizeLimit)
	if short && hadEntries {
		return fmt.Errorf("%s has %d bytes instead of %d", path, info.Size(), last.SizeLimit)
	}
	tail, err := scanTail(f, info.Size())
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	if tail.entries == 0 && hadEntries {
		return fmt.Errorf("%s: %w", path, corruptAt(0))
	}
	if tail.entries == 0 && short {
		return os.Remove(path)
	}
	if err := tail.checkAgainstWAL(dir, *last); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	rest := make([]byte, info.Size()-tail.end)
	if _, err := f.ReadAt(rest, tail.end); err != nil {
		return err
	}
	rest = rest[:min(len(rest), (len(bytes.TrimRight(rest, "\x00"))+walFrame-1)/walFrame*walFrame)]
	if wasComplete(rest, tail.end) {
		return fmt.Errorf("%s: %w", path, corruptAt(tail.end))
	}
	if !tail.sealed {
		clear(rest)
		_, err := f.WriteAt(rest, tail.end)
		return errors.Join(err, f.Sync())
	}
	last.SealTime = time.Now()
	last.MaxIndex = last.BaseIndex + tail.entries - 1
	last.IndexStart = uint64(tail.index)
	state.Segments = append(state.Segments, types.SegmentInfo{
		ID:         state.NextSegmentID,
		BaseIndex:  last.MaxIndex + 1,
		MinIndex:   last.MaxIndex + 1,
		SizeLimit:  uint32(segmentBytes),
		Codec:      last.Codec,
		CreateTime: time.Now(),
	})
	state.NextSegmentID++
	return meta.CommitState(state)
}

// A segment file (version 0) is a header followed by padded frames. Each frame starts with its kind and a
// little-endian value: the payload length or, for a commit, the CRC-32C of everything since the last one.
const (
	walHeader     = 32
	walFrame      = 8        // size of a frame header, and frame alignment
	walMaxPayload = 16 << 20 // far above the largest entry
)

// walTail describes the last segment.
type walTail struct {
	entries uint64 // the number of entries up to the last commit frame
	end     int64  // where the last commit ends; 0 if there is none
	// sealed means that the last commit includes the segment's index frame, so that the segment accepts no more
	// entries.
	sealed bool
	index  int64 // if sealed, where the entry offsets in the segment's index frame begin
}

// walCommit is a commit frame.
type walCommit struct {
	start, end int64 // the bytes that the commit covers; the frame itself is at end
	crc        uint32
	entries    uint64
	// index is where the entry offsets in the segment's index frame begin, or 0 if the commit does not cover that
	// frame.
	index int64
}

func (c walCommit) corrupt(f io.ReaderAt) (bool, error) {
	sum := crc32.New(castagnoli)
	_, err := io.Copy(sum, io.NewSectionReader(f, c.start, c.end-c.start))
	return sum.Sum32() != c.crc, err
}

// scanTail reads a segment by raft-wal's rules. The data ends at the first invalid frame, which must be zeros. Each
// append ends with a commit frame that has its checksum. The last append counts only if that checksum matches, because
// a crash may have interrupted it.
//
// An append that is followed by more data was complete, so a wrong checksum there is corruption, and an error. If it
// were tolerated, raft-wal would drop that append's acknowledged entries once the later data is cleared.
func scanTail(f io.ReaderAt, size int64) (_ walTail, err error) {
	if size%walFrame != 0 {
		return walTail{}, fmt.Errorf("size %d is not a multiple of %d", size, walFrame)
	}
	r := bufio.NewReaderSize(io.NewSectionReader(f, walHeader, max(0, size-walHeader)), int(min(size, 1<<20)))
	var before, final walCommit // the last two commits
	var entries uint64
	var index int64
scan:
	for at := int64(walHeader); ; {
		head, err := r.Peek(walFrame)
		if err == io.EOF {
			break
		}
		if err != nil {
			return walTail{}, err
		}
		kind, value := head[0], binary.LittleEndian.Uint32(head[4:])
		length := int64(0)
		switch kind {
		case segment.FrameEntry:
			entries++
			length = int64(value)
		case segment.FrameIndex:
			index = at + walFrame
			length = int64(value)
		case segment.FrameCommit:
			before, final = final, walCommit{end: at, crc: value, entries: entries, index: index}
			if before.end != 0 {
				final.start = before.end + walFrame
			}
			index = 0
		default:
			if !bytes.Equal(head, make([]byte, walFrame)) {
				return walTail{}, corruptAt(at)
			}
			break scan
		}
		if length > walMaxPayload {
			return walTail{}, corruptAt(at)
		}
		length = walFrame + (length+walFrame-1)/walFrame*walFrame
		if _, err := r.Discard(int(length)); err == io.EOF {
			break
		} else if err != nil {
			return walTail{}, err
		}
		at += length
	}
	torn := final.end != 0 && final.entries == entries
	if torn {
		if torn, err = final.corrupt(f); err != nil {
			return walTail{}, err
		}
	}
	followed := torn || final.entries < entries
	if torn {
		final = before
	}
	if final.end == 0 {
		return walTail{}, nil
	}
	if followed {
		if bad, err := final.corrupt(f); err != nil {
			return walTail{}, err
		} else if bad {
			return walTail{}, fmt.Errorf("the append that ends at byte %d is corrupt", final.end)
		}
	}
	return walTail{entries: final.entries, end: final.end + walFrame, sealed: final.index != 0, index: final.index}, nil
}

func corruptAt(at int64) error { return fmt.Errorf("data at byte %d is corrupt", at) }

// wasComplete reports whether b, the data after the last good commit at offset from, is a corrupt append, not a torn
// one. A torn append lacks its commit frame or has a sector of zeros.
func wasComplete(b []byte, from int64) bool {
	if len(b) < walFrame || !bytes.Equal(b[len(b)-walFrame:][:4], []byte{segment.FrameCommit, 0, 0, 0}) {
		return false
	}
	const sector = 512
	for rest := b; len(rest) > 0; {
		n := min(len(rest), sector-int(from+int64(len(b)-len(rest)))%sector)
		if len(bytes.Trim(rest[:n], "\x00")) == 0 {
			return false
		}
		rest = rest[n:]
	}
	return true
}

// checkAgainstWAL returns an error unless t matches raft-wal's own scan of the segment. After an error, the segment
// must not be changed.
func (t walTail) checkAgainstWAL(dir string, info types.SegmentInfo) error {
	w, err := segment.NewFiler(dir, walfs.New()).RecoverTail(info)
	if err != nil {
		return err
	}
	defer w.Close()
	want := uint64(0)
	if t.entries > 0 {
		want = info.BaseIndex + t.entries - 1
	}
	if got := w.LastIndex(); got != want {
		return fmt.Errorf("ambiguous end of log: entry %d or %d", got, want)
	}
	sealed, index, err := w.Sealed()
	if err != nil {
		return err
	}
	if t.sealed && (!sealed || int64(index) != t.index) {
		return fmt.Errorf("ambiguous segment index: byte %d or %d", index, t.index)
	}
	return nil
}
