package launcher

import "syscall"

// dieWithParent makes the kernel kill a child when its parent exits, so that an aborted test leaves nothing behind. It
// also gives the child its own process group. A terminal's Ctrl-C then reaches only the parent, which still needs its
// children while it finishes.
func dieWithParent() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
}
