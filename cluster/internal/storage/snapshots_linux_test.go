package storage

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"golang.org/x/sys/unix"
)

// If the disk fills up while a snapshot is written or received, no partial snapshot stays to keep it full.
func TestFullDiskDuringASnapshot(t *testing.T) {
	st := openTestStore(t, t.TempDir(), WAL)
	sink, err := st.Snapshots.Create(1, 10, 1, threeMembers, 1, nullTransport{})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := sink.Write(make([]byte, 10_000)); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(st.dir, snapshotDir, sink.ID()+".tmp", stateFile)
	state, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer state.Close()
	fillFile(t, path)
	if _, err := sink.Write([]byte("state")); err != nil { // into a buffer
		t.Fatal(err)
	}
	if err := sink.Cancel(); !errors.Is(err, unix.ENOSPC) {
		t.Errorf("%v", err)
	}
	if left, err := os.ReadDir(filepath.Join(st.dir, snapshotDir)); err != nil || len(left) > 0 {
		t.Errorf("left: %v, %v", left, err)
	}
	if info, err := state.Stat(); err != nil || info.Size() > 0 {
		t.Errorf("whoever has the file open keeps %d bytes, %v", info.Size(), err)
	}
}

// fillFile makes every write to one of this process's open files fail, as on a full disk.
func fillFile(t *testing.T, path string) {
	t.Helper()
	full, err := os.OpenFile("/dev/full", os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer full.Close()
	open, _ := filepath.Glob("/proc/self/fd/*")
	for _, link := range open {
		fd, _ := strconv.Atoi(filepath.Base(link))
		var mode int
		if to, _ := os.Readlink(link); to == path {
			mode, _ = unix.FcntlInt(uintptr(fd), unix.F_GETFL, 0)
		}
		if mode&unix.O_ACCMODE != unix.O_RDONLY {
			if err := unix.Dup3(int(full.Fd()), fd, unix.O_CLOEXEC); err != nil {
				t.Fatal(err)
			}
			return
		}
	}
	t.Fatalf("nobody writes to %s", path)
}
