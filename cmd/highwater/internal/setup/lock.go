package setup

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/rogpeppe/go-internal/lockedfile"

	"github.com/highwater/highwater/internal/hint"
)

// lock takes the write lock of a cluster's directory, and waits while another command holds it. The system releases the
// lock if its holder is killed. The lock file is never deleted: a waiting command could otherwise lock the deleted file
// while another command locks a new file.
func lock(dir string) (unlock func(), _ error) {
	path := filepath.Join(dir, lockFile)
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err == nil {
		if info, err := os.Stat(dir); err == nil && info.Mode()&0o020 != 0 {
			_ = f.Chmod(0o660) // let the group that shares dir use the lock; some file systems have no modes
		}
		err = errors.Join(keepOwner(f, dir), f.Close()) // a lock file that root has created must stay usable by dir's owner
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, err
	}
	return lockedfile.MutexAt(path).Lock()
}

// readInputs returns, by path, the contents of the files on which a plan depends. An unreadable file counts as empty,
// because the code that parses the file reports the error.
func (c *configuration) readInputs() map[string]string {
	paths := []string{c.path(authFile), c.path(operatorFile), c.path(certsDir, caFile), c.path(certsDir, caKeyFile)}
	ids, _ := nodeDirs(c.dir)
	for _, id := range ids {
		for _, name := range []string{SettingsFile, authFile, caFile, id + ".crt", id + ".key"} {
			paths = append(paths, c.path(id, name))
		}
	}
	inputs := map[string]string{}
	for _, path := range paths {
		content, _ := os.ReadFile(path)
		inputs[path] = string(content)
	}
	return inputs
}

// checkInputs fails if an editor or another command has changed a file since c was read.
func (c *configuration) checkInputs() error {
	now := c.readInputs()
	for _, path := range slices.Concat(slices.Sorted(maps.Keys(c.inputs)), slices.Sorted(maps.Keys(now))) {
		if now[path] != c.inputs[path] {
			return hint.With(fmt.Errorf("%s changed while this command ran, so nothing was written", path),
				"run the same command again")
		}
	}
	return nil
}
