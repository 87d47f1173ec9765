package delay

import (
	"fmt"
	"os"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"
)

// ConcurrentFsyncs is how many calls of one process can be delayed at once, each on a thread of its own.
const ConcurrentFsyncs = 8

// InterceptFsync makes fsync and fdatasync wait for whoever serves the returned file with [ServeFsync]. It applies to
// the calling thread and to the processes that it starts, in any language, and cannot be undone: the caller must lock
// its goroutine to the thread and never unlock it. Other system calls do not leave the kernel, as they can with ptrace.
func InterceptFsync() (*os.File, error) {
	const jumpIfEqual = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the number of the system call
		{Code: jumpIfEqual, K: unix.SYS_FSYNC, Jt: 2},
		{Code: jumpIfEqual, K: unix.SYS_FDATASYNC, Jt: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_USER_NOTIF},
	}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return nil, err
	}
	// Without WAIT_KILLABLE_RECV, a signal would restart the call and its delay.
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return nil, fmt.Errorf("delaying fsync requires seccomp of Linux 5.19: %w", errno)
	}
	return os.NewFile(fd, "seccomp"), nil
}

// notification is struct seccomp_notif.
type notification struct {
	id uint64
	_  [72]byte
}

// response is struct seccomp_notif_resp.
type response struct {
	id    uint64
	_     int64
	_     int32
	flags uint32
}

// ServeFsync lets each intercepted call proceed after d nanoseconds. It returns only with an error.
func ServeFsync(calls *os.File, d *atomic.Int64) error {
	failed := make(chan error, ConcurrentFsyncs)
	for range ConcurrentFsyncs {
		go func() {
			for {
				// ENOENT means that the caller was interrupted or killed.
				if err := delayCall(calls, d); err != 0 && err != unix.EINTR && err != unix.ENOENT {
					failed <- err
					return
				}
			}
		}()
	}
	return <-failed
}

func delayCall(calls *os.File, d *atomic.Int64) unix.Errno {
	var call notification
	if err := ioctl(calls, unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&call)); err != 0 {
		return err
	}
	for left := unix.NsecToTimespec(d.Load()); left.Nano() > 0 && unix.Nanosleep(&left, &left) == unix.EINTR; {
	}
	proceed := response{id: call.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
	for {
		if err := ioctl(calls, unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&proceed)); err != unix.EINTR {
			return err
		}
	}
}

func ioctl(f *os.File, request uintptr, argument unsafe.Pointer) unix.Errno {
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, f.Fd(), request, uintptr(argument))
	return errno
}
