//go:build !linux

package main

import "net"

// holdConnections does nothing, so new connections are refused once the listener is closed.
func holdConnections(*net.TCPListener) (release func()) { return func() {} }
