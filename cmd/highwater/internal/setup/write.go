package setup

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/highwater/highwater/internal/durable"
	"github.com/highwater/highwater/internal/platform"
)

// file is a file to create or replace or, if it has entries, a new directory.
type file struct {
	path, content string
	what          string      // the description for Change.What
	format        format      // the format that an existing file must have to be replaced
	mode          fs.FileMode // the mode of a new file; the default is 0600
	entries       []file
	subdir        string // an entry's subdirectory within the new directory, if any
}

// writeAll prepares every file under a hidden name, and then renames them in order. So a full disk or a missing
// permission changes nothing, and no reader finds half of a file or of a directory. An error from check, which is
// optional and runs just before the first rename, also changes nothing.
func writeAll(files []file, check func() error) error {
	var renames [][2]string
	for _, f := range files {
		if target, err := filepath.EvalSymlinks(f.path); err == nil {
			f.path = target
		}
		staged := stagingPath(f.path)
		if err := os.RemoveAll(staged); err != nil {
			return err
		}
		defer os.RemoveAll(staged)
		if err := f.createAt(staged); err != nil {
			return err
		}
		// Rename each file only once, even if several symbolic links in files lead to it.
		renames = union(renames, [2]string{staged, f.path})
	}
	if check != nil {
		if err := check(); err != nil {
			return err
		}
	}
	for _, r := range renames {
		if err := rename(r[0], r[1]); err != nil {
			return err
		}
	}
	return nil
}

// stagingPath returns the hidden name under which a file is prepared. The name is the same in every run, so that each
// run clears what a killed run has left.
func stagingPath(path string) string {
	return filepath.Join(filepath.Dir(path), "."+filepath.Base(path)+".init")
}

// createAt writes f under another path, with the owner and mode of the file that it will replace.
func (f file) createAt(path string) error {
	if f.entries != nil {
		if err := os.Mkdir(path, 0o700); err != nil {
			return err
		}
		for _, entry := range f.entries {
			to := filepath.Join(path, entry.subdir, filepath.Base(entry.path))
			if err := cmp.Or(os.MkdirAll(filepath.Dir(to), 0o700), entry.createAt(to)); err != nil {
				return err
			}
		}
		return syncDir(path)
	}
	old, missing := os.Stat(f.path)
	if missing == nil && !old.Mode().IsRegular() {
		return fmt.Errorf("%s: must be a regular file", f.path)
	}
	out, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, cmp.Or(f.mode, 0o600))
	if err != nil {
		return err
	}
	_, err = out.WriteString(f.content)
	if missing == nil {
		err = errors.Join(err, keepOwner(out, f.path), out.Chmod(old.Mode().Perm()))
	}
	return errors.Join(err, out.Sync(), out.Close())
}

// keepOwner gives f the owner and group of the file at old, so that a node can still read a file that root has updated.
// A user other than root cannot change the owner, and sets only the group, so that the rest of the team can still read
// the file.
func keepOwner(f *os.File, old string) error {
	uid, gid, err := platform.Owner(old)
	if os.Geteuid() != 0 {
		if err == nil {
			_ = f.Chown(-1, gid) // fails unless the user is in the group
		}
		return nil
	}
	if err != nil {
		return err
	}
	return f.Chown(uid, gid)
}

func rename(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return syncDir(filepath.Dir(to))
}

func syncDir(path string) error {
	if !platform.Unix { // Windows cannot sync a directory
		return nil
	}
	return durable.SyncDir(path)
}
