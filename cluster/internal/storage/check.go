package storage

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/highwater/highwater/internal/durable"
)

// CheckDir returns the errors of Open that can be detected without opening a file, which a running node would have
// locked.
func CheckDir(dir string, kind Kind) error {
	if err := cmp.Or(checkAccess(dir), checkFiles(dir)); err != nil {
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

// checkAccess checks that this process can write to a directory, or else can create it.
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
	return durable.CheckWritable(dir)
}

// checkFiles checks that this process can use the node's files. A running node may delete some meanwhile.
func checkFiles(dir string) error {
	for _, name := range []string{stableFile, boltLogFile, logEndFile, walDir, snapshotDir} {
		// Unlike filepath.WalkDir, this follows a root that is a symbolic link.
		err := fs.WalkDir(os.DirFS(dir), name, func(path string, _ fs.DirEntry, err error) error {
			// lost+found exists if the log or the snapshots have a volume of their own. The node never uses it.
			if filepath.Base(path) == "lost+found" {
				return fs.SkipDir
			}
			if err = cmp.Or(durable.CheckWritable(filepath.Join(dir, path)), err); errors.Is(err, fs.ErrNotExist) {
				return nil
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}
