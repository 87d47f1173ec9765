package testkit

import "syscall"

// dieWithTest makes the kernel kill a child when the thread that started it exits. Go keeps its threads until the test
// binary exits, unless a goroutine returns while it is locked to a thread.
func dieWithTest(attr *syscall.SysProcAttr) { attr.Pdeathsig = syscall.SIGKILL }
