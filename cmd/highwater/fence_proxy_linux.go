package main

import (
	"net"

	"golang.org/x/sys/unix"
)

// holdConnections makes the kernel drop new connection attempts to l until release is called, even if l is closed. A
// proxy calls it while it finishes its requests before it exits.
//
// The client's kernel repeats a dropped attempt, and so reaches a restarted proxy without the client seeing an error.
// Refusing at once would use up the client's retries. Accepting and then resetting is no better, because not every
// client retries after a reset.
func holdConnections(l *net.TCPListener) (release func()) {
	socket, err := l.File() // a second descriptor keeps the socket open
	if err != nil {
		return func() {}
	}
	release = func() { socket.Close() }
	dropAll := unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}}
	var filterErr error
	raw, err := l.SyscallConn()
	if err == nil {
		err = raw.Control(func(fd uintptr) {
			filterErr = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &dropAll)
		})
	}
	// If the packet filter could not be attached, close the extra descriptor, so that new connections are refused.
	if err != nil || filterErr != nil {
		release()
	}
	return release
}
