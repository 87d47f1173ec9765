package peer

import (
	"context"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/hashicorp/raft"
)

// RaftLayer returns the layer through which Raft accepts and dials its connections on the cluster port. Its Dial takes
// addresses built by RaftAddress. Closing the layer leaves the port open.
func (n *Network) RaftLayer() raft.StreamLayer {
	layer := &streamLayer{network: n, conns: make(chan net.Conn)}
	layer.ctx, layer.cancel = context.WithCancel(n.ctx)
	n.layer.Store(layer)
	return layer
}

// RaftAddress combines an address with the server that must respond there.
func RaftAddress(id raft.ServerID, addr raft.ServerAddress) raft.ServerAddress {
	return raft.ServerAddress(id) + "@" + addr
}

type streamLayer struct {
	network *Network
	conns   chan net.Conn
	ctx     context.Context // done once the layer or the Network is closed
	cancel  context.CancelFunc
}

// hand passes an accepted connection to Raft. It returns false after Close.
func (l *streamLayer) hand(conn net.Conn) bool {
	select {
	case l.conns <- conn:
		return true
	case <-l.ctx.Done():
		return false
	}
}

func (l *streamLayer) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.ctx.Done():
		return nil, net.ErrClosed
	}
}

func (l *streamLayer) Close() error {
	l.cancel()
	return nil
}

func (l *streamLayer) Addr() net.Addr { return nameAddr(l.network.Addr()) }

func (l *streamLayer) Dial(addr raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	to, hostport, ok := strings.Cut(string(addr), "@")
	if !ok || to == "" {
		return nil, fmt.Errorf("%q does not say which server to expect", addr)
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	conn, remote, err := l.network.dial(ctx, kindRaft, raft.ServerID(to), hostport)
	if err != nil {
		return nil, err
	}
	return &RaftConn{conn, remote}, nil
}

// RaftConn is a connection that the RaftLayer has dialed.
type RaftConn struct {
	net.Conn
	Remote Status // the peer's status as of the handshake
}

// nameAddr is an unresolved host:port, so that Raft keeps the advertised name.
type nameAddr string

func (nameAddr) Network() string { return "tcp" }

func (a nameAddr) String() string { return string(a) }
