//go:build unix

package client

import "syscall"

// fileLimit returns how many files the process may open.
func fileLimit() int {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return defaultFileLimit
	}
	return int(min(limit.Cur, 1<<20))
}
