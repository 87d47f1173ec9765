package setup

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"

	"github.com/highwater/highwater/internal/platform"
)

// secretFiles returns the paths of the files that hold API keys, their hashes, or TLS keys.
func (c *configuration) secretFiles() (paths []string) {
	ids, _ := nodeDirs(c.dir)
	for _, dir := range append(ids, ".", certsDir, forgottenDir+"/*/*") {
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

// protectSecrets removes the world's access to secrets. Git keeps no modes, and the copy would carry those of a clone to
// the machines. The group's access stays, because a team may share the directory.
// A failure is only a warning, because the directory may be read-only.
func (u *Update) protectSecrets() {
	for _, path := range u.c.secretFiles() {
		info, err := os.Stat(path)
		if err != nil || !isWorldReadable(path) {
			continue
		}
		mode := info.Mode().Perm() &^ 0o007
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
