//go:build unix

package main

import (
	"errors"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/highwater/highwater/internal/hint"
)

// withOwnerHint adds a hint to err, if err denies access to the data directory. The hint names this process's user and
// the owner of the inaccessible path. In a container, neither is easy to find out.
func withOwnerHint(err error, dataDir string) error {
	denied, ok := errors.AsType[*fs.PathError](err)
	if !ok || !errors.Is(denied, fs.ErrPermission) || dataDir == "" {
		return err
	}
	path, _ := filepath.Abs(denied.Path)
	dir, _ := filepath.Abs(dataDir)
	if !strings.HasPrefix(path+"/", dir+"/") && !strings.HasPrefix(dir, path+"/") {
		return err
	}
	info, missing := os.Stat(path)
	for missing != nil && path != filepath.Dir(path) {
		path = filepath.Dir(path)
		info, missing = os.Stat(path)
	}
	if missing != nil {
		return err
	}
	owner, remedy := int(info.Sys().(*syscall.Stat_t).Uid), "change the directory's owner, or run as that user"
	switch {
	case len(path) < len(dir):
		remedy = "create " + dir + " for this user, or choose another --data-dir"
	case owner == os.Geteuid():
		remedy = "check that mode, and any SELinux label"
	}
	return hint.With(err, "this process runs as user %s, but %s belongs to user %s and has mode %04o; %s",
		describeUser(os.Geteuid()), path, describeUser(owner), info.Mode().Perm(), remedy)
}

// describeUser returns a user's ID, followed by the user's name if this system knows it.
func describeUser(uid int) string {
	id := strconv.Itoa(uid)
	if known, err := user.LookupId(id); err == nil {
		return id + " (" + known.Username + ")"
	}
	return id
}
