package durable

import (
	"os"

	"golang.org/x/sys/unix"
)

// DropCache evicts a file's clean pages from the page cache.
func DropCache(f *os.File) error { return unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) }
