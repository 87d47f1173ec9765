package supervisor

import (
	"os/exec"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

// witness tells whether a signal was sent to our whole process group (Ctrl-C, "kill %1"), or to this process alone. A
// job in the same group has already received a signal to the group. That signal must not be forwarded, because many
// programs skip their cleanup on a second signal.
//
// The signal itself does not say how it was sent. So witness keeps an idle cat(1) in the group, with signals blocked. A
// signal to the group then shows up as pending in cat. A copy of this executable would not work, because the Go runtime
// unblocks signals. Without cat, every signal is forwarded.
type witness struct {
	cat  *exec.Cmd
	seen signalSet // signals to the group that earlier cat processes got, and that the method received has not reported yet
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
		// Give cat a pipe as its stdin, so that it exits when this process does.
		if _, err := cat.StdinPipe(); err == nil && cat.Start() == nil {
			return &witness{cat: cat}
		}
	}
	return &witness{}
}

// received reports whether this process's whole process group has received sig since the last call with the same
// signal.
func (w *witness) received(sig syscall.Signal) bool {
	next := newWitness() // replace the cat process, because its pending signals cannot be cleared
	seen := w.close()
	w.cat, w.seen = next.cat, seen&^setOf(sig)
	return seen.has(sig)
}

// close stops the cat process. It returns the signals to the process group that the method received has not reported
// yet.
func (w *witness) close() signalSet {
	if w.cat == nil {
		return w.seen
	}
	pending := readSignalSet(w.cat.Process.Pid, "ShdPnd")
	_ = w.cat.Process.Kill()
	_ = w.cat.Wait()
	return w.seen | pending
}
