//go:build unix

package files_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/fence/files"
	"github.com/highwater/highwater/internal/hint"
)

const serviceID = 65534

// serviceDirectory returns a directory of another user, in which root has installed the guard.
func serviceDirectory(t *testing.T) (string, *files.Dir) {
	if os.Geteuid() != 0 {
		t.Skip("requires root")
	}
	path := filepath.Join(t.TempDir(), "guarded")
	must(t, errors.Join(os.Mkdir(path, 0o700), os.Chown(path, serviceID, serviceID), files.Install(path)))
	d, err := files.Open(path)
	must(t, err)
	return path, d
}

func owner(t *testing.T, path string) (uid, gid uint32) {
	info, err := os.Lstat(path)
	must(t, err)
	return info.Sys().(*syscall.Stat_t).Uid, info.Sys().(*syscall.Stat_t).Gid
}

func TestRootKeepsTheOwnerOfADirectory(t *testing.T) {
	path, d := serviceDirectory(t)
	must(t, os.Remove(filepath.Join(path, "marks")))
	_, err := d.Raise(t.Context(), "", 40)
	must(t, err)
	must(t, d.Write(with(41, "a"), invoice, []byte("a")))
	_, err = d.Raise(t.Context(), "other", 5000)
	must(t, err)
	_, err = d.Reset(t.Context(), fence.Reset{Marks: []fence.NamedMark{{Resource: "other", Token: 5000}}, To: 50})
	must(t, err)
	p, err := files.Probe(path)
	must(t, err)
	must(t, p.Seal(t.Context(), fence.Token{Resource: conform.ProbeResource, Number: 60}))
	must(t, filepath.WalkDir(path, func(name string, _ fs.DirEntry, err error) error {
		if uid, gid := owner(t, name); uid != serviceID || gid != serviceID || strings.Contains(name, ".new-") {
			t.Errorf("%s belongs to %d:%d", name, uid, gid)
		}
		return err
	}))
}

func TestRootGivesNothingAwayOutsideTheDirectory(t *testing.T) {
	path, d := serviceDirectory(t)
	outside, marks := t.TempDir(), filepath.Join(path, "marks")
	must(t, errors.Join(os.Remove(marks), os.Symlink(outside, marks)))
	_, err := d.Raise(t.Context(), "a", 40)
	must(t, err)
	if uid, _ := owner(t, filepath.Join(outside, "a")); uid != 0 {
		t.Errorf("a file in root's directory belongs to %d", uid)
	}
}

func TestStatusNamesAFileThatLocksTheOwnerOut(t *testing.T) {
	path, d := serviceDirectory(t)
	must(t, d.Seal(with(41, "a")))
	lock := filepath.Join(path, "locks", "invoices%2FB-1042")
	for uid, reported := range map[int]bool{0: true, serviceID: false} {
		must(t, os.Chown(lock, uid, uid))
		s, err := files.Status(path)
		if err != nil || slices.ContainsFunc(s.Findings, func(f fence.Finding) bool { return f.Subject == lock }) != reported {
			t.Errorf("owner %d: %v, %v", uid, s.Findings, err)
		}
	}
}

func TestRefusalsNameTheirCause(t *testing.T) {
	d, path := guarded(t)
	err := d.Write(with(41, "a"), "other", nil)
	if !errors.Is(err, fence.ErrNoToken) || !strings.Contains(err.Error(), "one for "+invoice+", but none for other") {
		t.Errorf("another resource's token: %v", err)
	}
	must(t, d.Seal(with(41, "a")))
	must(t, os.RemoveAll(filepath.Join(path, "marks")))
	if err := d.Seal(with(42, "b")); err == nil || !strings.Contains(hint.Of(err), "fence raise") {
		t.Errorf("without marks/: %v", err)
	}
}
