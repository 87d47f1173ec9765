// Package durable keeps a store's files from silently losing a write.
package durable

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"os"
)

// SyncDir makes the creation, renaming and deletion of a directory's entries durable.
func SyncDir(path string) error {
	d, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// CheckBoltMeta verifies the two meta pages at the start of a Bolt file (type Meta in bbolt v1.4.3), which commits write
// in turn. Bolt ignores a corrupt one, and so loses the last commit. A crash cannot tear one, because its contents fit
// in a disk sector.
func CheckBoltMeta(file io.ReaderAt) error {
	const pageHeader, checksumAt, pageSizeAt, magic = 16, 56, 8, 0xed0cdaed
	meta, at := make([]byte, checksumAt+8), int64(pageHeader)
	for i := range 2 {
		if _, err := file.ReadAt(meta, at); err != nil {
			return fmt.Errorf("unreadable meta page: %w", err)
		}
		sum := fnv.New64a()
		sum.Write(meta[:checksumAt])
		if binary.NativeEndian.Uint32(meta) != magic || binary.NativeEndian.Uint64(meta[checksumAt:]) != sum.Sum64() {
			return fmt.Errorf("meta page %d checksum mismatch", i)
		}
		at += int64(binary.NativeEndian.Uint32(meta[pageSizeAt:]))
	}
	return nil
}
