//go:build unix && !linux

package files

import "golang.org/x/sys/unix"

// networkName returns "": network file systems are detected only on Linux.
func networkName(*unix.Statfs_t) string { return "" }
