package main

import (
	"context"
	"fmt"
	"net"

	"github.com/highwater/highwater/lease"
)

// listenForProxy returns a usage error for a malformed address, because a service manager must not retry that.
func listenForProxy(ctx context.Context, addr string) (*net.TCPListener, error) {
	var config net.ListenConfig
	config.SetMultipathTCP(false) // such a socket takes no filter; see holdConnections
	listener, err := config.Listen(context.WithoutCancel(ctx), "tcp", addr)
	if err == nil {
		return listener.(*net.TCPListener), nil
	}
	_, port, malformed := net.SplitHostPort(addr)
	if malformed == nil {
		_, malformed = net.LookupPort("tcp", port)
	}
	if malformed != nil {
		return nil, lease.BadRequest("--listen", "must be HOST:PORT or :PORT, such as :8080, not %q", addr)
	}
	return nil, fmt.Errorf("--listen: %w", err)
}
