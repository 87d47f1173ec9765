package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/highwater/highwater/internal/durable"
	"github.com/highwater/highwater/internal/platform"
)

// diskReserve is the free space needed in addition to the next snapshot: one log segment, and another for the
// writes between two checks.
const diskReserve = 2 * segmentBytes

// FreeBytes returns the free space on the data directory's disk.
func (s *Store) FreeBytes() (int64, error) { return platform.FreeBytes(s.dir) }

// CheckSpace returns an error if the next log segment and snapshot might not fit. To avoid flapping, a disk
// that was full needs 50% more.
func (s *Store) CheckSpace(wasFull bool) error {
	free, err := s.FreeBytes()
	if err != nil {
		return nil // CheckPresent or the next write reports the cause
	}
	needed := diskReserve + s.nextSnapshot()
	if wasFull {
		needed += needed / 2
	}
	if free >= needed {
		return nil
	}
	return fmt.Errorf("only %d MiB free on the disk of %s, %d MiB needed", free>>20, s.dir, (needed+1<<20-1)>>20)
}

// nextSnapshot estimates the bytes that the next or current snapshot still needs. It avoids Raft's List,
// which logs a warning for an unfinished snapshot.
func (s *Store) nextSnapshot() int64 {
	var largest, written int64
	_ = filepath.WalkDir(filepath.Join(s.dir, snapshotDir), func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return nil // the file may have been deleted
		}
		if info, err := os.Stat(path); err != nil {
			return nil
		} else if strings.HasSuffix(filepath.Dir(path), ".tmp") {
			written += info.Size()
		} else {
			largest = max(largest, info.Size())
		}
		return nil
	})
	return max(0, largest-written)
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, os.ErrNotExist)
}

// syncAndEvict makes later reads return what is on disk. A killed process or a failed fsync leaves cached
// pages that Raft would count as durable and a power failure would lose.
func syncAndEvict(dir string) error {
	files := []string{filepath.Join(dir, stableFile), filepath.Join(dir, boltLogFile)}
	segments, err := filepath.Glob(filepath.Join(dir, walDir, "*"))
	if err != nil {
		return err
	}
	for _, path := range append(files, segments...) {
		f, err := os.Open(path)
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		if err := errors.Join(f.Sync(), durable.DropCache(f), f.Close()); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
	}
	return nil
}

// RestoreOwner gives all files in dir to the owner of dir. It does nothing unless run as root, whose new
// files the node could not open.
func RestoreOwner(dir string) error {
	if os.Geteuid() != 0 {
		return nil
	}
	uid, gid, err := platform.Owner(dir)
	if err != nil {
		return err
	}
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		return os.Lchown(path, uid, gid)
	})
}
