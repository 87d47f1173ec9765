//go:build unix

package supervisor

import (
	"os"
	"os/signal"
	"syscall"
)

// forwarded are the signals that this process forwards to the job that it supervises.
var forwarded = []syscall.Signal{
	syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM,
	syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGWINCH,
}

// stopRequest returns the number of a signal that asks a job to stop, and 0 for any other.
func stopRequest(sig os.Signal) int {
	switch sig {
	case syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM:
		return int(sig.(syscall.Signal))
	}
	return 0
}

// signalSet has bit n-1 set for signal n.
type signalSet uint64

func setOf(sig syscall.Signal) signalSet { return 1 << (sig - 1) }

func (s signalSet) has(sig syscall.Signal) bool { return s&setOf(sig) != 0 }

// ignored are the signals that our parent wanted ignored, recorded before main installs any handler.
var ignored = func() (set signalSet) {
	if signal.Ignored(syscall.SIGHUP) {
		set |= setOf(syscall.SIGHUP)
	}
	if signal.Ignored(syscall.SIGINT) {
		// SIGINT was ignored, so assume that SIGQUIT was too: shells ignore both for background commands. SIGQUIT
		// cannot be checked directly, because the Go runtime hides its original disposition.
		set |= setOf(syscall.SIGINT) | setOf(syscall.SIGQUIT)
	}
	return set
}()

// catchSignals subscribes to the signals that are forwarded to the job. Signals that this process was started to ignore
// stay ignored, in child processes too.
func catchSignals() chan os.Signal {
	signals := make(chan os.Signal, 16)
	for _, sig := range forwarded {
		if ignored.has(sig) {
			signal.Ignore(sig)
		} else {
			signal.Notify(signals, sig)
		}
	}
	discard(syscall.SIGPIPE) // a closed stderr must not change the exit code
	return signals
}

// discard makes this process catch and drop sig. signal.Ignore would make child processes ignore the signal too.
func discard(sig syscall.Signal) { signal.Notify(make(chan os.Signal, 1), sig) }
