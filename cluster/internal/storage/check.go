package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/highwater/highwater/internal/durable"
)

// CheckDir returns those errors of Open that show without opening a file, which a running node would have locked.
func CheckDir(dir string, kind Kind) error {
	if err := checkAccess(dir); err != nil {
		return fmt.Errorf("--data-dir: %w", err)
	}
	if !Exists(dir) {
		return (&Store{dir: dir}).refuseLeftovers()
	}
	logs := map[Kind]string{WAL: walDir, Bolt: boltLogFile}
	for other, name := range logs {
		if exists(filepath.Join(dir, name)) && !exists(filepath.Join(dir, logs[kind])) {
			return otherKindError(dir, other, kind)
		}
	}
	return nil
}

// checkAccess checks that this process can write to a directory and the node's files in it, or else can create it.
func checkAccess(dir string) error {
	info, err := os.Stat(dir)
	switch parent := filepath.Dir(dir); {
	case errors.Is(err, fs.ErrNotExist) && parent != dir:
		return checkAccess(parent)
	case err != nil:
		return err
	case !info.IsDir():
		return fmt.Errorf("%s is not a directory", dir)
	}
	for _, name := range []string{"", stableFile, boltLogFile, walDir, snapshotDir} {
		if err := durable.CheckWritable(filepath.Join(dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
