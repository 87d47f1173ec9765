//go:build unix

package durable

import (
	"io/fs"

	"golang.org/x/sys/unix"
)

// CheckWritable returns why this process could not write to a file, or create files in a directory. It writes nothing.
func CheckWritable(path string) error {
	if err := unix.Access(path, unix.R_OK|unix.W_OK); err != nil {
		return &fs.PathError{Op: "write to", Path: path, Err: err}
	}
	return nil
}
