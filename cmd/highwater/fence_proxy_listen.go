package main

import (
	"context"
	"fmt"
	"net"

	"github.com/highwater/highwater/lease"
)

// checkListen returns a usage error for a malformed address, because a service manager must not retry that.
func checkListen(addr string) error {
	_, port, err := net.SplitHostPort(addr)
	if err == nil {
		_, err = net.LookupPort("tcp", port)
	}
	if err != nil && addr != "" { // which selects any port
		return lease.BadRequest("--listen", "must be HOST:PORT or :PORT, such as :8080, not %q", addr)
	}
	return nil
}

func listenForProxy(ctx context.Context, addr string) (*net.TCPListener, error) {
	var config net.ListenConfig
	config.SetMultipathTCP(false) // such a socket takes no filter; see holdConnections
	listener, err := config.Listen(context.WithoutCancel(ctx), "tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("--listen: %w", err)
	}
	return listener.(*net.TCPListener), nil
}
