package storage

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/highwater/highwater/internal/durable"
)

// HasData reports whether a directory may hold a member's state. It opens no store, which a running node has locked.
func HasData(dir string) (bool, error) {
	end, err := os.Stat(filepath.Join(dir, logEndFile))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		// Without the file that records the end of the log, the directory is unused, has lost files, or is from an
		// older version. So look at what else it contains.
		return hasEntries(dir)
	case err != nil:
		return false, err
	case end.Size() > 0:
		return true, nil
	}
	return hasEntries(filepath.Join(dir, snapshotDir))
}

func hasEntries(dir string) (bool, error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return !durable.IsSetAside(e.Name()) }), err
}
