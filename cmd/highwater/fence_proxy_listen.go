package main

import (
	"context"
	"fmt"
	"net"

	"github.com/highwater/highwater/lease"
)

// checkListen returns a usage error for a malformed address, so that the exit code tells a service manager not to
// restart the proxy.
func checkListen(addr string) error {
	_, port, err := net.SplitHostPort(addr)
	if err == nil {
		_, err = net.LookupPort("tcp", port)
	}
	if err != nil && addr != "" { // an empty address selects any port
		return lease.BadRequest("--listen", "must be HOST:PORT or :PORT, such as :8080, not %q", addr)
	}
	return nil
}

// checkFirstListen tests that the proxy can listen on addr, if its state directory is new. Otherwise a start could
// create the state and then fail to listen, and the next start would not warn that the state is new. If the state
// exists, the test is skipped, because a previous proxy that is about to exit may still have the port.
func checkFirstListen(ctx context.Context, addr, stateDir string) error {
	if !isNewState(stateDir) {
		return nil
	}
	listener, err := listenForProxy(ctx, addr)
	if err != nil {
		return err
	}
	return listener.Close()
}

func listenForProxy(ctx context.Context, addr string) (*net.TCPListener, error) {
	var config net.ListenConfig
	config.SetMultipathTCP(false) // holdConnections needs a packet filter, which multipath sockets refuse
	listener, err := config.Listen(context.WithoutCancel(ctx), "tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("--listen: %w", err)
	}
	return listener.(*net.TCPListener), nil
}
