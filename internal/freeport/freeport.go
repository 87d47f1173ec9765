// Package freeport picks loopback ports for servers that are given their port before they start.
package freeport

import (
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
)

// picked holds the ports that Pick has returned. A server that is down still owns its ports.
var picked sync.Map

// Pick returns n ports that were just free, and never the same one twice. They are below the ephemeral range, where an
// outgoing connection could take a stopped server's port.
func Pick(n int) (ports []int, err error) {
	const lowest, highest, tries = 18_000, 30_000, 1_000
	for range tries {
		port := lowest + rand.IntN(highest-lowest)
		l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port))
		if err != nil {
			continue
		}
		if err := l.Close(); err != nil {
			return nil, err
		}
		if _, given := picked.LoadOrStore(port, true); given {
			continue
		}
		if ports = append(ports, port); len(ports) == n {
			return ports, nil
		}
	}
	return nil, fmt.Errorf("found %d of %d free ports from %d to %d", len(ports), n, lowest, highest)
}
