//go:build unix && !linux

package launcher

import "syscall"

// dieWithParent only gives the child its own process group, so that a terminal's Ctrl-C does not reach it. Only Linux
// can kill a child when its parent exits.
func dieWithParent() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
