// Package durable keeps a store's files from silently losing a write.
package durable

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"os"
	"path/filepath"
)

// SyncDir makes the creation, renaming and deletion of a directory's entries durable.
func SyncDir(path string) error {
	d, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// CheckBoltMeta verifies the two meta pages at the start of a Bolt file (type Meta in bbolt v1.5.1), which commits
// write in turn. Bolt ignores a corrupt meta page, and so loses the last commit. A crash cannot tear a meta page,
// because its contents fit in a disk sector.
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

// MakeDir durably creates a directory and its parents, accessible only to the owner.
func MakeDir(path string) error {
	err := os.Mkdir(path, 0o700)
	if parent := filepath.Dir(path); errors.Is(err, os.ErrNotExist) && parent != path {
		// Create the parent first. It is no error if another node creates it at the same time.
		if err := MakeDir(parent); err != nil {
			return err
		}
		err = os.Mkdir(path, 0o700)
	}
	switch {
	case err == nil:
		return SyncDir(filepath.Dir(path))
	case errors.Is(err, os.ErrExist):
		if info, err := os.Stat(path); err != nil {
			return err
		} else if !info.IsDir() {
			return fmt.Errorf("%s is not a directory", path)
		}
		return nil
	}
	return err
}
