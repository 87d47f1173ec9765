package launcher

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/highwater/highwater/internal/testkit"
)

func requireRoot(t *testing.T) {
	t.Helper()
	if testing.Short() || os.Geteuid() != 0 {
		t.Skip("mounting file systems needs root")
	}
}

func newTestDisk(t *testing.T) *Disk {
	t.Helper()
	requireRoot(t)
	disk, err := NewExt4(filepath.Join(t.TempDir(), "disk"), "has_journal")
	testkit.Must(t, err)
	return disk
}

// No fault may hit the file system below a disk that is not mounted.
func TestDiskNotMounted(t *testing.T) {
	requireRoot(t)
	below := t.TempDir() // in memory, in case a fault does hit it
	testkit.Must(t, unix.Mount("highwater", below, "tmpfs", 0, "size=1m"))
	defer unix.Unmount(below, 0)
	disk := Disk{dir: filepath.Join(below, "data")}
	testkit.Must(t, os.Mkdir(disk.dir, 0o755))
	for name, fault := range map[string]func() error{
		"fill": func() error { return disk.Fill(0) }, "freeze": disk.Freeze, "cut power": disk.CutPower,
	} {
		if err := fault(); err == nil || !strings.Contains(err.Error(), "no disk is mounted at "+disk.dir) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestDiskClosesWhileItsImageIsOpen(t *testing.T) {
	disk := newTestDisk(t)
	image, err := os.Open(disk.image())
	testkit.Must(t, err)
	defer image.Close()
	testkit.Must(t, disk.Close())
}

// A process that has nothing to do with the run can keep a disk mounted, in its own mount namespace.
func TestDiskReturnsWhileAnotherNamespaceHoldsIt(t *testing.T) {
	testkit.Requires(t, "unshare")
	for name, c := range map[string]struct {
		fault    func(*Disk) error
		unsynced string
	}{"CutPower": {(*Disk).CutPower, ""}, "Forget": {(*Disk).Forget, "unsynced"}} {
		t.Run(name, func(t *testing.T) {
			disk := newTestDisk(t)
			defer func() { testkit.Must(t, disk.Close()) }()
			holdMounts(t)
			testkit.Must(t, os.WriteFile(filepath.Join(disk.dir, "synced"), []byte("synced"), 0o600))
			testkit.Must(t, execute("sync", "-f", disk.dir))
			testkit.Must(t, os.WriteFile(filepath.Join(disk.dir, "unsynced"), []byte("unsynced"), 0o600))
			testkit.Must(t, c.fault(disk))
			for file, want := range map[string]string{"synced": "synced", "unsynced": c.unsynced} {
				got, err := os.ReadFile(filepath.Join(disk.dir, file))
				if string(got) != want || err != nil && !errors.Is(err, os.ErrNotExist) {
					t.Errorf("after %s, reading %s gave %q and error %v, want %q", name, file, got, err, want)
				}
			}
		})
	}
}

// holdMounts copies the current mounts into a private namespace, which lasts until the test ends.
func holdMounts(t *testing.T) {
	t.Helper()
	holder := exec.CommandContext(t.Context(), "unshare", "--mount", "sh", "-c", "echo; exec sleep infinity")
	started, err := holder.StdoutPipe()
	testkit.Must(t, err)
	testkit.Must(t, holder.Start())
	t.Cleanup(func() { _ = holder.Wait() }) // the context has killed it
	_, err = started.Read(make([]byte, 1))
	testkit.Must(t, err)
}
