package setup

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"

	"github.com/highwater/highwater/internal/platform"
)

// secretFiles returns the paths of the files that hold API keys, their hashes, or TLS keys.
func (c *configuration) secretFiles() (paths []string) {
	ids, _ := nodeDirs(c.dir)
	for _, dir := range append(ids, ".", certsDir, certsDir+"/"+nextCADir, forgottenDir+"/*/*") {
		for _, name := range []string{operatorFile, SettingsFile, authFile, "*.key"} {
			matches, _ := fs.Glob(os.DirFS(c.dir), path.Join(dir, name))
			for _, match := range matches {
				paths = append(paths, c.path(match))
			}
		}
	}
	return paths
}

func isWorldReadable(path string) bool {
	info, err := os.Stat(path)
	return platform.Unix && err == nil && info.Mode().IsRegular() && info.Mode()&0o004 != 0
}

// isSharedWithGroup reports whether the absolute path dir appears to be shared with its group on purpose. The signs are
// that dir is setgid, or that other users cannot enter dir or one of its parents. Without those signs, the group may be
// a default group to which every user belongs.
func isSharedWithGroup(dir string) bool {
	dir, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return false
	}
	for at := dir; at != filepath.Dir(at); at = filepath.Dir(at) {
		info, err := os.Stat(at)
		if err == nil && (info.Mode()&0o001 == 0 || at == dir && info.Mode()&fs.ModeSetgid != 0) {
			return true
		}
	}
	return false
}

// protectSecrets restricts the modes of secret files that every user can read, as they are after git clone. Copying the
// files to the machines would otherwise carry those modes along. The group keeps its access only if a team shares the
// directory. A failure is only a warning, because the directory may be read-only.
func (u *Update) protectSecrets() {
	remove := fs.FileMode(0o077)
	if isSharedWithGroup(u.c.absoluteDir) {
		remove = 0o007
	}
	for _, path := range u.c.secretFiles() {
		info, err := os.Stat(path)
		if err != nil || !isWorldReadable(path) {
			continue
		}
		mode := info.Mode().Perm() &^ remove
		what := fmt.Sprintf("was world-readable, now has mode %04o", mode)
		u.Warnings = union(u.Warnings, u.c.dir+" had world-readable secrets, as after git clone; never commit them in clear text")
		if os.Chmod(path, mode) != nil || isWorldReadable(path) { // some file systems ignore modes
			u.Warnings = append(u.Warnings, "cannot change the mode of "+path+", so it stays world-readable, and so would a copy")
		} else if i := slices.IndexFunc(u.Changes, func(c Change) bool { return c.Path == path }); i >= 0 {
			u.Changes[i].What += "; " + what
		} else {
			u.Changes = append(u.Changes, Change{path, what})
		}
	}
	u.sortChanges()
}
