//go:build unix

package files

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/highwater/highwater/internal/hint"
)

// tempPrefix begins the names of temporary files. No encoded resource name begins with a dot.
const tempPrefix = ".new-"

// change calls do with an open directory, and then fsyncs the directory.
func change(dir string, do func(*os.Root) error) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	if err := do(root); err != nil {
		return fmt.Errorf("in %s: %w", dir, err)
	}
	f, err := root.Open(".")
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// inheritOwner changes the owner of a new file to the owner of dir, if this process runs as root. The directory's owner
// could not open the file otherwise. It uses descriptors instead of paths, so that the directory's owner cannot
// redirect the change to another file with a symbolic link.
func inheritOwner(dir *os.Root, created *os.File) error {
	if os.Geteuid() != 0 {
		return nil
	}
	info, err := dir.Stat(".")
	if err != nil {
		return err
	}
	owner := info.Sys().(*syscall.Stat_t)
	if owner.Uid == 0 {
		return nil
	}
	err = created.Chown(int(owner.Uid), int(owner.Gid))
	return hint.With(err, "run this as the directory's owner, user %d", owner.Uid)
}

// writeTemp creates a temporary file, calls fill, and then calls publish to give the file its final name.
func writeTemp(dir *os.Root, temp string, fill func(*os.File) error, publish func() error) error {
	f, err := dir.OpenFile(temp, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	if err = inheritOwner(dir, f); err == nil {
		err = fill(f)
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = publish()
	}
	if err != nil {
		return errors.Join(err, dir.Remove(temp))
	}
	return nil
}

// replace makes a file's new content durable, or leaves the old content. The caller holds the file's lock.
func replace(dir, name string, content io.Reader) error {
	return change(dir, func(root *os.Root) error {
		temp := tempPrefix + name
		// Remove a temporary file that a crash has left behind, instead of overwriting it: a backup may have a hard
		// link to it.
		if err := ignoreMissing(root.Remove(temp)); err != nil {
			return err
		}
		return writeTemp(root, temp, func(f *os.File) error {
			if _, err := io.Copy(f, content); err != nil {
				return err
			}
			return f.Sync()
		}, func() error { return root.Rename(temp, name) })
	})
}

var errCorrupt = errors.New("is corrupt")

func getJSON(path string, v any) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return explainDenied(err)
	}
	if err := json.Unmarshal(text, v); err != nil {
		return fmt.Errorf("%s %w: %w", path, errCorrupt, err)
	}
	return nil
}

func putJSON(dir, name string, v any) error {
	text, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return replace(dir, name, bytes.NewReader(text))
}

// remove durably removes a file, if it exists.
func remove(dir, name string) error {
	return change(dir, func(root *os.Root) error { return ignoreMissing(root.Remove(name)) })
}

// makeDir creates a subdirectory unless it exists.
func makeDir(dir, name string) error {
	return change(dir, func(root *os.Root) error {
		if err := root.Mkdir(name, 0o700); errors.Is(err, fs.ErrExist) {
			return nil
		} else if err != nil {
			return err
		}
		f, err := root.OpenFile(name, os.O_RDONLY|syscall.O_DIRECTORY, 0)
		if err == nil {
			err = errors.Join(inheritOwner(root, f), f.Close())
		}
		if err != nil {
			return errors.Join(err, root.Remove(name))
		}
		return nil
	})
}

// openLock opens a lock file, creating it if necessary. A new lock file appears with its final owner, and never
// replaces a file that another process has just created.
func openLock(dir, name string) (*os.File, error) {
	path := filepath.Join(dir, name)
	if os.Geteuid() != 0 {
		return os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	}
	if f, err := os.OpenFile(path, os.O_RDWR, 0); !errors.Is(err, fs.ErrNotExist) {
		return f, err
	}
	err := change(dir, func(root *os.Root) error {
		temp := tempPrefix + rand.Text()
		return writeTemp(root, temp, func(*os.File) error { return nil }, func() error {
			if err := root.Link(temp, name); err != nil && !errors.Is(err, fs.ErrExist) {
				return err
			}
			return root.Remove(temp)
		})
	})
	if err != nil {
		return nil, err
	}
	return os.OpenFile(path, os.O_RDWR, 0)
}

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// explainDenied adds the usual remedies to a permission error.
func explainDenied(err error) error {
	if errors.Is(err, fs.ErrPermission) && hint.Of(err) == "" {
		return hint.With(err, "run this as the directory's owner; if files in it belong to root, repair them with chown -R")
	}
	return err
}

// ownedByRoot returns the path of a file of the guard that belongs to root, or "".
func ownedByRoot(dir string) (found string) {
	for _, name := range []string{guardFile, resetsFile, dataDir, markDir, lockDir} {
		_ = filepath.WalkDir(filepath.Join(dir, name), func(path string, e fs.DirEntry, err error) error {
			if err != nil || found != "" {
				return fs.SkipAll
			}
			if info, err := e.Info(); err == nil && info.Sys().(*syscall.Stat_t).Uid == 0 {
				found = path
			}
			return nil
		})
	}
	return found
}
