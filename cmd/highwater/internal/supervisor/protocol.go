//go:build unix

package supervisor

import (
	"encoding/gob"
	"io"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// order is a message to the watchdog. The first order starts the job.
type order struct {
	Job      *Job
	OwnGroup bool // start the job in a new process group

	Deadline time.Duration // the lease's deadline, on the shared clock that now() reads
	Stop     bool          // the lease will not be renewed again

	Signal    syscall.Signal // a signal to forward, or zero
	SkipGroup bool           // the caller's process group has already received Signal
}

// report is a message from the watchdog. The watchdog sends an empty report when it is ready, then a report with PID,
// and finally a report with Done.
type report struct {
	PID int

	Done   bool
	Result Result
	Signal syscall.Signal // the signal that killed the command
	Errno  syscall.Errno  // why the command did not start
}

// receive decodes messages until the peer is gone, then closes the channel. Unlike JSON, gob preserves arguments
// that are not UTF-8.
func receive[T any](r io.Reader) <-chan T {
	messages := make(chan T, 3)
	go func() {
		defer close(messages)
		for decoder := gob.NewDecoder(r); ; {
			var message T
			if decoder.Decode(&message) != nil {
				return
			}
			messages <- message
		}
	}()
	return messages
}

// now reads a clock that all processes share, so a delayed message cannot extend a deadline.
func now() time.Duration {
	var t unix.Timespec
	if err := unix.ClockGettime(sharedClock, &t); err != nil {
		panic(err) // ClockGettime fails only for an unknown clock
	}
	return time.Duration(t.Nano())
}
