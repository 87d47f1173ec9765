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

// checkFirstListen tries the address if there is no state yet. A start that failed after creating the state would keep
// the next from warning that it is new. Otherwise the port may be that of a proxy which is about to release the state.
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
	config.SetMultipathTCP(false) // such a socket takes no filter; see holdConnections
	listener, err := config.Listen(context.WithoutCancel(ctx), "tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("--listen: %w", err)
	}
	return listener.(*net.TCPListener), nil
}
