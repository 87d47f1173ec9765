package supervisor

import (
	"fmt"
	"os"
	"runtime"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// denySetsid makes setsid fail in the processes that this goroutine starts. A watchdog then stays in the state that it
// has between starting the command and leaving the session, which on a busy machine lasts long.
func denySetsid(t *testing.T) {
	runtime.LockOSThread() // never unlocked: the thread and its filter are discarded with the goroutine
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the number of the system call
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.SYS_SETSID, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ERRNO | uint32(unix.EPERM)},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
	}
	program := &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		t.Fatal(err)
	}
	_, _, errno := syscall.Syscall(unix.SYS_PRCTL, unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER,
		uintptr(unsafe.Pointer(program)))
	if errno != 0 {
		t.Fatal(errno)
	}
}

func TestWatchdogLeavesTheProcessGroupBeforeTheCommandStarts(t *testing.T) {
	for name, terminal := range map[string]bool{"without a terminal": false, "on a terminal": true} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			denySetsid(t)
			s, ctx, err := New(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			if s.witness != nil { // the test itself runs on a terminal
				s.witness.close()
			}
			s.witness = nil
			if terminal {
				s.witness = newWitness()
			}

			const script = `echo $$ $(cut -d' ' -f5 /proc/$$/stat /proc/$PPID/stat) >groups`
			job := Job{Path: "/bin/sh", Args: []string{"sh", "-c", script}, Env: os.Environ()}
			if _, err := s.Run(ctx, job, fixedLease(time.Now().Add(time.Hour))); err != nil {
				t.Fatal(err)
			}
			var pid, jobGroup, watchdogGroup int
			groups, _ := os.ReadFile("groups")
			if _, err := fmt.Sscan(string(groups), &pid, &jobGroup, &watchdogGroup); err != nil {
				t.Fatalf("the job wrote %q: %v", groups, err)
			}
			want := pid
			if terminal {
				want = syscall.Getpgrp()
			}
			if jobGroup != want {
				t.Errorf("the job is in group %d, want %d", jobGroup, want)
			}
			if watchdogGroup == syscall.Getpgrp() || watchdogGroup == jobGroup {
				t.Errorf("the watchdog shares group %d with the caller or the job", watchdogGroup)
			}
		})
	}
}
