package daemon

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"syscall"
)

// Home is the directory of one server, and the user that its programs run as.
type Home struct {
	Dir  string
	attr *syscall.SysProcAttr // nil for the user of this process
}

// NewHome creates a directory for a server that refuses to run as root. If this process is root, the server runs as
// the named user, or as nobody.
func NewHome(name string) (h Home, err error) {
	// The test's own directory could be too long, because a socket's path has at most 107 bytes.
	if h.Dir, err = os.MkdirTemp("", "hw"+name); err != nil || os.Geteuid() != 0 {
		return h, err
	}
	u, err := user.Lookup(name)
	if err != nil {
		u, err = user.Lookup("nobody")
	}
	if err != nil {
		return h, err
	}
	var id syscall.Credential
	if _, err := fmt.Sscan(u.Uid+" "+u.Gid, &id.Uid, &id.Gid); err != nil {
		return h, err
	}
	h.attr = &syscall.SysProcAttr{Credential: &id}
	return h, os.Chown(h.Dir, int(id.Uid), int(id.Gid))
}

// Path returns the path of a file in the directory.
func (h Home) Path(name string) string { return filepath.Join(h.Dir, name) }

// Data returns the path of the server's data directory.
func (h Home) Data() string { return h.Path("data") }

// Remove deletes the directory, if it was created.
func (h Home) Remove() { os.RemoveAll(h.Dir) }

// Command returns a command that runs in the directory, as the server's user.
func (h Home) Command(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.SysProcAttr = h.Dir, h.attr
	// Each server needs its own TMPDIR, because MariaDB removes the temporary tables that it finds there when it
	// starts.
	cmd.Env = append(os.Environ(), "TMPDIR="+h.Dir)
	return cmd
}

// Run runs a [Home.Command]. Its error includes the output.
func (h Home) Run(program string, args ...string) error { return run(h.Command(program, args...)) }

func run(cmd *exec.Cmd) error {
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	return nil
}

// Initialize creates the data directory, by running command with the option pathOption=PATH. That takes seconds, so
// the result is kept in the user's cache directory and copied, until the command or the server's executable changes.
func (h Home) Initialize(server, pathOption string, command ...string) error {
	executable, err := os.Stat(server)
	if err != nil {
		return err
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		return err
	}
	key := sha256.Sum256(fmt.Append(nil, server, executable.Size(), executable.ModTime().UnixNano(), command))
	pristine := filepath.Join(cache, "highwater", fmt.Sprintf("%s-%.6x", executable.Name(), key))
	if err := os.MkdirAll(filepath.Dir(pristine), 0o755); err != nil {
		return err
	}
	lock, err := os.Create(pristine + ".lock")
	if err != nil {
		return err
	}
	defer lock.Close()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return err
	}
	if _, err := os.Stat(pristine); err == nil {
		return errors.Join(syscall.Flock(int(lock.Fd()), syscall.LOCK_UN), run(exec.Command("cp", "-a", pristine, h.Data())))
	}
	if err := h.Run(command[0], append(slices.Clone(command[1:]), pathOption+"="+h.Data())...); err != nil {
		return err
	}
	partial := pristine + ".partial"
	if err := errors.Join(os.RemoveAll(partial), run(exec.Command("cp", "-a", h.Data(), partial))); err != nil {
		return err
	}
	return os.Rename(partial, pristine)
}
