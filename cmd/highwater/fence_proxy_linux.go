package main

import (
	"net"

	"golang.org/x/sys/unix"
)

// holdConnections makes the kernel ignore attempts to connect until release is called, even if l is closed. The
// client's kernel then retries, and is refused or reaches the next proxy. Refusing at once would use up a tool's
// retries while requests drain, and not every tool retries a connection that is accepted and then reset.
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
	if err != nil || filterErr != nil { // without the filter, connections are refused
		release()
	}
	return release
}
