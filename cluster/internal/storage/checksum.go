package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/internal/durable"
)

// Neither raft-wal nor Bolt verifies what it reads. A flipped bit would make a replica diverge or vote twice,
// so entries, term, vote and snapshot metadata get a CRC-32C. The checksum is stored where older versions do
// not look, and values without one are accepted.

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)

	errEntryChecksum = errors.New("log entry checksum mismatch")
	errVoteChecksum  = errors.New("term or vote checksum mismatch")
)

// checksumLog keeps each entry's checksum in its Extensions field.
type checksumLog struct{ raft.LogStore }

func entryChecksum(entry *raft.Log) []byte {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, 24), entry.Index)
	b = binary.BigEndian.AppendUint64(b, entry.Term)
	crc := crc32.Update(crc32.Checksum(append(b, byte(entry.Type)), castagnoli), castagnoli, entry.Data)
	return binary.BigEndian.AppendUint32(nil, crc)
}

func (l checksumLog) StoreLogs(entries []*raft.Log) error {
	checksummed := make([]*raft.Log, len(entries))
	for i, entry := range entries {
		with := *entry // a copy, because Raft still uses the original
		with.Extensions = entryChecksum(entry)
		checksummed[i] = &with
	}
	return l.LogStore.StoreLogs(checksummed)
}

func (l checksumLog) GetLog(index uint64, entry *raft.Log) error {
	if err := l.LogStore.GetLog(index, entry); err != nil {
		return err
	}
	if len(entry.Extensions) > 0 && string(entry.Extensions) != string(entryChecksum(entry)) {
		return errEntryChecksum
	}
	entry.Extensions = nil
	return nil
}

func valueChecksum(key, value []byte) uint32 {
	return crc32.Update(crc32.Checksum(key, castagnoli), castagnoli, value)
}

// encodeNumber returns n in eight bytes, as Raft stores it, followed by a checksum of the key and those bytes.
func encodeNumber(key []byte, n uint64) []byte {
	value := binary.BigEndian.AppendUint64(nil, n)
	return binary.BigEndian.AppendUint32(value, valueChecksum(key, value))
}

func decodeNumber(key, stored []byte) (n uint64, checksummed bool, err error) {
	switch {
	case len(stored) == 8:
		return binary.BigEndian.Uint64(stored), false, nil
	case len(stored) == 12 && binary.BigEndian.Uint32(stored[8:]) == valueChecksum(key, stored[:8]):
		return binary.BigEndian.Uint64(stored), true, nil
	}
	return 0, false, errVoteChecksum
}

// encodeCandidate encodes this node's vote for storage: the address of the candidate that it voted for, a zero byte,
// and a checksum of both.
func encodeCandidate(addr []byte) []byte {
	value := append(bytes.Clone(addr), 0)
	return binary.BigEndian.AppendUint32(value, valueChecksum(lastVoteCandKey, value))
}

func decodeCandidate(stored []byte) ([]byte, error) {
	end := bytes.IndexByte(stored, 0)
	if end < 0 {
		return stored, nil
	}
	if len(stored) != end+5 ||
		binary.BigEndian.Uint32(stored[end+1:]) != valueChecksum(lastVoteCandKey, stored[:end+1]) {
		return nil, errVoteChecksum
	}
	if end == 0 {
		return nil, nil // an empty address means no vote, but Raft would treat an empty non-nil slice as a vote
	}
	return stored[:end], nil
}

// Raft checksums a snapshot's state, but not its metaFile, which lists the members. So this package stores a checksum
// of metaFile in metaChecksumFile. That file is missing from snapshots written by older versions or just before a
// crash.
const (
	metaChecksumFile = "meta.sum"
	metaFile         = "meta.json"
)

func writeMetaChecksum(dir string) error {
	meta, err := os.ReadFile(filepath.Join(dir, metaFile))
	if err != nil {
		return err
	}
	f, err := os.Create(filepath.Join(dir, metaChecksumFile))
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(f, "%08x", crc32.Checksum(meta, castagnoli))
	return errors.Join(err, f.Sync(), f.Close(), durable.SyncDir(dir))
}

func checkMeta(dir string) error {
	stored, err := os.ReadFile(filepath.Join(dir, metaChecksumFile))
	if errors.Is(err, os.ErrNotExist) || err == nil && len(stored) == 0 {
		return nil
	}
	meta, metaErr := os.ReadFile(filepath.Join(dir, metaFile))
	if err := errors.Join(err, metaErr); err != nil {
		return err
	}
	if string(stored) != fmt.Sprintf("%08x", crc32.Checksum(meta, castagnoli)) {
		return errors.New(metaFile + " checksum mismatch")
	}
	return nil
}
