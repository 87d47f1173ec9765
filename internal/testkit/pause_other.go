//go:build unix && !linux

package testkit

import "syscall"

// dieWithTest does nothing, because Pdeathsig is specific to Linux.
func dieWithTest(*syscall.SysProcAttr) {}
