package storage

import (
	"bytes"
	"encoding/binary"
	"encoding/json/v2"
	"hash/crc32"
	"testing"

	"github.com/hashicorp/raft-wal/segment"

	"github.com/highwater/highwater/cluster/internal/member"
)

func FuzzIdentityRecord(f *testing.F) {
	seed, err := json.Marshal(record{
		Version: recordVersion, LogStore: "wal",
		NodeID: "n1", Instance: member.NewInstance(), ClusterID: "c",
	})
	if _, invalid := decodeRecord(seed); err != nil || invalid != nil {
		f.Fatal(err, invalid)
	}
	f.Add(seed)
	f.Fuzz(func(t *testing.T, stored []byte) {
		r, err := decodeRecord(stored)
		if err != nil {
			return
		}
		saved, err := json.Marshal(r)
		if err != nil {
			t.Fatal(err)
		}
		again, err := decodeRecord(saved)
		if resaved, _ := json.Marshal(again); err != nil || !bytes.Equal(saved, resaved) {
			t.Errorf("%s is saved as %s, which reads as %+v, %v", stored, saved, again, err)
		}
	})
}

// A value that is accepted has exactly one encoding, unless it predates checksums.
func FuzzTermAndVote(f *testing.F) {
	key := []byte("CurrentTerm")
	f.Add(encodeNumber(key, 7))
	f.Add(encodeCandidate([]byte("n1")))
	f.Add(encodeCandidate(nil))
	f.Add(make([]byte, 8))
	f.Fuzz(func(t *testing.T, stored []byte) {
		n, checksummed, err := decodeNumber(key, stored)
		if err == nil && (checksummed != (len(stored) > 8) || !bytes.HasPrefix(encodeNumber(key, n), stored)) {
			t.Errorf("%x reads as the number %d", stored, n)
		}
		addr, err := decodeCandidate(stored)
		if err == nil && !bytes.Equal(addr, stored) && !bytes.Equal(encodeCandidate(addr), stored) {
			t.Errorf("%x reads as the candidate %q", stored, addr)
		}
	})
}

// Whatever follows a complete append, scanTail must keep that append or report corruption.
func FuzzSegmentTail(f *testing.F) {
	frame := func(b []byte, kind byte, value uint32) []byte {
		return binary.LittleEndian.AppendUint32(append(b, kind, 0, 0, 0), value)
	}
	commit := func(b []byte) []byte { return frame(b, segment.FrameCommit, crc32.Checksum(b, castagnoli)) }
	entry := func(b []byte) []byte { return append(frame(b, segment.FrameEntry, 8), "an entry"...) }
	acknowledged := commit(entry(make([]byte, walHeader)))
	scan := func(rest []byte) (walTail, int64, error) {
		file := append(bytes.Clone(acknowledged), rest...)
		file = append(file, make([]byte, -len(file)&(walFrame-1))...)
		tail, err := scanTail(bytes.NewReader(file), int64(len(file)))
		return tail, int64(len(file)), err
	}
	if tail, size, err := scan(commit(entry(nil))); err != nil || tail != (walTail{entries: 2, end: size}) {
		f.Fatalf("two appends read as %+v, %v", tail, err)
	}
	f.Add(commit(entry(nil)))
	f.Add(entry(nil))
	f.Add(frame(entry(nil), segment.FrameCommit, 0))
	f.Add(commit(frame(entry(nil), segment.FrameIndex, 0)))
	f.Fuzz(func(t *testing.T, rest []byte) {
		tail, size, err := scan(rest)
		if err == nil && (tail.entries < 1 || tail.end < int64(len(acknowledged)) || tail.end > size) {
			t.Errorf("a segment of %d bytes reads as %+v", size, tail)
		}
	})
}
