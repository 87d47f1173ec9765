//go:build unix && !linux

package launcher

import "syscall"

// dieWithParent only keeps a terminal's Ctrl-C from the child, because Pdeathsig is specific to Linux.
func dieWithParent() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
