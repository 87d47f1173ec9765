package launcher

import "syscall"

// dieWithParent makes the kernel kill a child when its parent exits, so that an aborted test leaves nothing behind. A
// terminal's Ctrl-C reaches only the parent, which still needs its children.
func dieWithParent() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
}
