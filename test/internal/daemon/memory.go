package daemon

import (
	"flag"
	"os"
	"path/filepath"
	"sync"
	"syscall"
)

const (
	memory = "/dev/shm/highwater-tests"
	room   = 8 << 30
)

// parent returns a directory in memory if that has room, and otherwise "" for the usual one. A package's databases have
// tens of thousands of files, and writing and deleting those stalls every other test's fsync. Benchmarks need a disk.
var parent = sync.OnceValue(func() string {
	if bench := flag.Lookup("test.bench"); bench == nil || bench.Value.String() != "" {
		return ""
	}
	_ = os.Mkdir(memory, 0o755) // it may exist; Chmod fails if it does not, or if it is another user's
	if os.Chmod(memory, 0o755) != nil || !join() {
		return ""
	}
	var fs syscall.Statfs_t
	if syscall.Statfs(memory, &fs) != nil || fs.Bavail*uint64(fs.Bsize) < room {
		return ""
	}
	return memory
})

// join takes a shared lock on the directory until this process exits. If no other process has one, it first frees the
// memory of tests that were killed.
func join() bool {
	lock, err := syscall.Open(memory, syscall.O_RDONLY|syscall.O_CLOEXEC, 0)
	if err != nil {
		return false
	}
	if syscall.Flock(lock, syscall.LOCK_EX|syscall.LOCK_NB) == nil {
		abandoned, _ := filepath.Glob(memory + "/hw*") // the pattern is valid
		for _, dir := range abandoned {
			os.RemoveAll(dir)
		}
	}
	return syscall.Flock(lock, syscall.LOCK_SH) == nil
}
