package scenarios

import (
	"net"
	"sync"
	"sync/atomic"
	"testing"
)

// relay forwards TCP connections to a node, and can fail as a network does.
type relay struct {
	url    string
	down   atomic.Bool // new connections are closed
	silent atomic.Bool // data is discarded

	mu      sync.Mutex
	clients map[net.Conn]bool
}

func startRelay(t *testing.T, target string) *relay { return startRelayAt(t, "127.0.0.1:0", target) }

func startRelayAt(t *testing.T, address, target string) *relay {
	return startBalancer(t, address, func() string { return target })
}

// startBalancer starts a relay that calls choose for the target of each connection.
func startBalancer(t *testing.T, address string, choose func() string) *relay {
	l, err := net.Listen("tcp", address)
	must(t, err)
	r := &relay{url: "http://" + l.Addr().String(), clients: map[net.Conn]bool{}}
	t.Cleanup(func() { l.Close(); r.cutOff() })
	go func() {
		for client, err := l.Accept(); err == nil; client, err = l.Accept() {
			go r.serve(client, choose())
		}
	}()
	return r
}

func (r *relay) serve(client net.Conn, target string) {
	defer client.Close()
	r.mu.Lock()
	r.clients[client] = true
	r.mu.Unlock()
	defer func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.clients, client)
	}()
	if r.down.Load() {
		return
	}
	node, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	defer node.Close()
	go func() {
		r.forward(client, node)
		if !r.silent.Load() {
			client.Close()
		}
	}()
	r.forward(node, client)
}

func (r *relay) forward(to, from net.Conn) {
	buffer := make([]byte, 4096)
	for n, err := from.Read(buffer); err == nil; n, err = from.Read(buffer) {
		if !r.silent.Load() {
			to.Write(buffer[:n])
		}
	}
}

// cutOff closes all connections, and new ones until down is reset.
func (r *relay) cutOff() {
	r.down.Store(true)
	r.mu.Lock()
	defer r.mu.Unlock()
	for client := range r.clients {
		client.Close()
	}
}

func (r *relay) connections() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.clients)
}
