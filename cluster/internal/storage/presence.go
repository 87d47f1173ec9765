package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"

	"github.com/highwater/highwater/internal/durable"
	"github.com/highwater/highwater/internal/hint"
)

// openFiles are the files that the store keeps open. Writes to such a file succeed after it has been deleted or
// replaced, but the next start would not find them.
type openFiles struct {
	files sync.Map // maps each path to its fs.FileInfo, as of when it was opened
}

// add records a file that has just been opened.
func (o *openFiles) add(path string) error {
	info, err := os.Stat(path)
	if err == nil {
		o.files.Store(path, info)
	}
	return err
}

// forget must be called before the store deletes a file.
func (o *openFiles) forget(path string) { o.files.Delete(path) }

func (o *openFiles) paths() (all []string) {
	for path := range o.files.Range {
		all = append(all, path.(string))
	}
	slices.Sort(all)
	return all
}

// changed reports whether an open file is no longer at its path, or has been truncated. The store never shrinks these
// files.
func (o *openFiles) changed(path string) (missing, replaced bool) {
	now, err := os.Stat(path)
	// Look the file up only after the Stat. If the store itself has just deleted the file, it is then no longer listed,
	// and is not reported as missing.
	value, _ := o.files.Load(path)
	opened, open := value.(fs.FileInfo)
	switch {
	case !open:
		return false, false
	case err != nil:
		return true, false
	case !os.SameFile(opened, now):
		return false, true
	}
	return now.Size() < opened.Size(), false
}

// ErrDisappeared means that a file of the data directory is gone. The process may then have the only copy of its data.
var ErrDisappeared = errors.New("the node's files have disappeared")

// CheckPresent returns an error if a file that the next start needs has been deleted, replaced or truncated. The store
// keeps using the files that it has open, and requests a new snapshot in place of a missing one.
func (s *Store) CheckPresent() error {
	if err := s.checkOpen(s.open.paths()...); err != nil {
		return err
	}
	needed := []string{s.Snapshots.dir}
	newest := s.Snapshots.newestDir.Load()
	if newest != nil {
		needed = append(needed, filepath.Join(*newest, metaFile), filepath.Join(*newest, stateFile))
	}
	for _, path := range needed {
		_, err := os.Stat(path)
		if (errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)) && s.Snapshots.newestDir.Load() == newest {
			if durable.MakeDir(s.Snapshots.dir) == nil {
				if newest == nil {
					return nil // the missing directory had no snapshot, so recreating it has repaired everything
				}
				s.replaceCorrupt(path, err)
			}
			return s.disappeared(path)
		}
	}
	return nil
}

// checkOpen returns an error if one of the open files at paths has been deleted, replaced or truncated. The store calls
// it before it creates a file next to an open one. If the directory was replaced, as by a late mount, the new file
// would end up apart from the node's other files.
func (s *Store) checkOpen(paths ...string) (err error) {
	for _, path := range paths {
		switch missing, replaced := s.open.changed(path); {
		case replaced:
			return hint.With(fmt.Errorf("the files in %s are not the ones that the node opened (%s)", s.dir, s.within(path)),
				"the disk may have been mounted late; delete nothing, and see Split brain in docs/incidents.md")
		case missing && err == nil:
			err = s.disappeared(path)
		}
	}
	return err
}

func (s *Store) disappeared(path string) error {
	return hint.With(fmt.Errorf("%w from %s (%s)", ErrDisappeared, s.dir, s.within(path)),
		"do not stop it before running highwater snapshot save FILE, then replace it")
}

// within returns path relative to the data directory, or unchanged if that is not possible.
func (s *Store) within(path string) string {
	if relative, err := filepath.Rel(s.dir, path); err == nil {
		return relative
	}
	return path
}
