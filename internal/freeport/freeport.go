// Package freeport picks loopback ports for servers that are given their port before they start.
package freeport

import (
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
)

// reserved keeps a UDP socket open on each port that Pick has returned, so that no process picks it again. A server that
// is down still owns its TCP port.
var reserved sync.Map

// Pick returns n TCP ports that were just free, and that no running process has picked before. The ports are below the
// ephemeral range, in which an outgoing connection could take a stopped server's port.
func Pick(n int) (ports []int, err error) {
	const lowest, highest, tries = 18_000, 30_000, 1_000
	for range tries {
		port := lowest + rand.IntN(highest-lowest)
		addr := fmt.Sprintf("127.0.0.1:%d", port)
		reservation, err := net.ListenPacket("udp", addr)
		if err != nil {
			continue
		}
		reserved.Store(port, reservation)
		l, err := net.Listen("tcp", addr)
		if err != nil {
			continue
		}
		if err := l.Close(); err != nil {
			return nil, err
		}
		if ports = append(ports, port); len(ports) == n {
			return ports, nil
		}
	}
	return nil, fmt.Errorf("found %d of %d free ports from %d to %d", len(ports), n, lowest, highest)
}
