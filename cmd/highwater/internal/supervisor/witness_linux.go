package supervisor

import (
	"os/exec"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

// witness distinguishes a signal sent to our process group (Ctrl-C, "kill %1") from a signal sent to this process
// alone. A job in the same group has already received the former, and many programs skip their cleanup on a second
// signal.
//
// A signal does not carry that distinction. So an idle cat(1) sits in the group with the signals blocked, and they
// show up as pending there. It cannot be this executable, because the Go runtime unblocks them. Without cat, every
// signal is forwarded.
type witness struct {
	cat  *exec.Cmd
	seen signalSet // signals that earlier cat processes saw, and that nobody has asked about
}

func newWitness() *witness {
	runtime.LockOSThread() // a child inherits the signal mask of the thread that starts it
	defer runtime.UnlockOSThread()
	var blocked, previous unix.Sigset_t
	for _, sig := range forwarded {
		blocked.Val[0] |= 1 << (sig - 1)
	}
	if unix.PthreadSigmask(unix.SIG_BLOCK, &blocked, &previous) != nil {
		return &witness{}
	}
	defer unix.PthreadSigmask(unix.SIG_SETMASK, &previous, nil)
	for _, path := range []string{"/bin/cat", "cat"} {
		cat := exec.Command(path)
		if _, err := cat.StdinPipe(); err == nil && cat.Start() == nil { // the pipe closes when we exit
			return &witness{cat: cat}
		}
	}
	return &witness{}
}

// received reports whether the group has received sig since the last call with the same signal.
func (w *witness) received(sig syscall.Signal) bool {
	next := newWitness() // replace the cat process, because its pending signals cannot be cleared
	seen := w.close()
	w.cat, w.seen = next.cat, seen&^setOf(sig)
	return seen.has(sig)
}

// close stops the witness and returns the signals that nobody asked about.
func (w *witness) close() signalSet {
	if w.cat == nil {
		return w.seen
	}
	pending := readSignalSet(w.cat.Process.Pid, "ShdPnd")
	_ = w.cat.Process.Kill()
	_ = w.cat.Wait()
	return w.seen | pending
}
