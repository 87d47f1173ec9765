//go:build unix

package files

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// used reports whether a directory has ever had a writer. Every writer creates a lock file, which is never removed.
func used(dir string) bool {
	locks, _ := os.ReadDir(filepath.Join(dir, lockDir))
	data, err := os.Stat(filepath.Join(dir, dataDir))
	return len(locks) > 0 && err == nil && data.IsDir()
}

func (d *Dir) hasMark(name string) bool {
	_, err := os.Stat(filepath.Join(d.path, markDir, name))
	return !errors.Is(err, fs.ErrNotExist)
}

// lostMarks reports whether mark files have been lost. A writer stores its mark before its content, so content without
// a mark file shows a loss. That loss counts as repaired if all marks were raised after the content was written.
func (d *Dir) lostMarks(g guard) (bool, error) {
	if g.Lost {
		return true, nil
	}
	raised, err := os.Stat(filepath.Join(d.path, guardFile))
	if err != nil {
		return false, err
	}
	entries, err := os.ReadDir(filepath.Join(d.path, dataDir))
	if err != nil {
		return false, err
	}
	for _, e := range entries {
		if d.hasMark(e.Name()) {
			continue
		}
		content, err := e.Info()
		if err == nil && !strings.HasPrefix(e.Name(), ".") && (g.Least == 0 || content.ModTime().After(raised.ModTime())) {
			return true, nil
		}
	}
	return false, nil
}
