package machinetest

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// Dial connects from the operator's machine, and can be an [net/http.Transport]'s DialContext. It refuses a host name,
// which Go would resolve outside the network.
func (n *Network) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	if _, err := netip.ParseAddrPort(address); err != nil {
		return nil, fmt.Errorf("dial %s: want an IP address and a port: %w", address, err)
	}
	namespace, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", n.pid))
	if err != nil {
		return nil, err
	}
	defer namespace.Close()

	// A socket belongs to the namespace of the thread that creates it.
	runtime.LockOSThread()
	own, err := os.Open("/proc/thread-self/ns/net")
	if err == nil {
		defer own.Close()
		err = unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET)
	}
	if err != nil {
		runtime.UnlockOSThread()
		return nil, err
	}
	defer func() {
		if err := unix.Setns(int(own.Fd()), unix.CLONE_NEWNET); err != nil {
			panic(fmt.Errorf("cannot leave the machines' network: %w", err))
		}
		runtime.UnlockOSThread()
	}()
	return new(net.Dialer).DialContext(ctx, network, address)
}
