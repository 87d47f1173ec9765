//go:build unix

package direct

import (
	"net"
	"syscall"
)

const canPeek = true

// isQuiet reports, without blocking, whether a socket is open and has nothing to read.
func isQuiet(socket net.Conn) (quiet bool) {
	sc, ok := socket.(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := sc.SyscallConn()
	if err != nil {
		return false
	}
	err = raw.Control(func(fd uintptr) {
		var b [1]byte
		_, err := syscall.Read(int(fd), b[:]) // a connection that has data is discarded, so the byte is not needed
		quiet = err == syscall.EAGAIN
	})
	return quiet && err == nil
}
