package client_test

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/highwater/highwater/httpapi/wire"
)

// frontEnd is what a client's endpoints name.
type frontEnd struct {
	list      bool // each node is an endpoint; otherwise there is one name
	balancers int  // the name has this many addresses of a TCP balancer; with 0, it has those of the nodes
}

// admission is what a node does with new connections.
type admission string

const (
	accepts admission = "accepts"
	refuses admission = "refuses"
	ignores admission = "ignores"
)

// simulatedConn is a node's end of a connection.
type simulatedConn struct {
	net.Conn
	forgotten atomic.Bool // by a NAT, so that nothing gets a response
}

type simulatedNode struct {
	address      string
	admission    admission
	down, frozen bool
	connections  []*simulatedConn
}

// simulatedNetwork has three nodes that grant and renew any lease while two of them run. Its name is localhost and its
// addresses are loopback ones, so that no proxy of the environment applies. It opens no socket.
type simulatedNetwork struct {
	frontEnd
	ttl     time.Duration
	sockets bool // the nodes accept them

	mu        sync.Mutex
	random    *rand.Rand
	nodes     [3]simulatedNode
	addresses int // given out so far
	overHTTP  int // requests so far
	badPicks  int // how many more times in a row the balancer picks a frozen node
}

func newSimulatedNetwork(front frontEnd, ttl time.Duration, seed uint64) *simulatedNetwork {
	n := &simulatedNetwork{frontEnd: front, ttl: ttl, random: rand.New(rand.NewPCG(seed, 1))}
	for i := range n.nodes {
		n.nodes[i] = simulatedNode{address: n.newAddress(), admission: accepts}
	}
	return n
}

func (n *simulatedNetwork) newAddress() string {
	n.addresses++
	return fmt.Sprint("127.0.1.", n.addresses)
}

func (n *simulatedNetwork) endpoints() (urls []string) {
	if !n.list {
		return []string{"http://localhost"}
	}
	for _, node := range n.nodes {
		urls = append(urls, "http://"+node.address)
	}
	return urls
}

// change applies a change to some nodes.
func (n *simulatedNetwork) change(apply func(*simulatedNode), nodes ...int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, i := range nodes {
		apply(&n.nodes[i])
	}
}

func (node *simulatedNode) stop() {
	for _, conn := range node.connections {
		conn.Close()
	}
	node.down, node.connections = true, nil
}

func (node *simulatedNode) heal() { node.down, node.frozen, node.admission = false, false, accepts }

func (n *simulatedNetwork) lookUp(context.Context, string) (found []string, _ error) {
	time.Sleep(time.Millisecond)
	n.mu.Lock()
	defer n.mu.Unlock()
	for i := range n.balancers {
		found = append(found, fmt.Sprint("127.0.2.", i+1))
	}
	if n.balancers == 0 {
		for _, i := range n.random.Perm(len(n.nodes)) {
			found = append(found, n.nodes[i].address)
		}
	}
	return found, nil
}

// target returns the node that a new connection to an address leads to, or nil. The caller holds n.mu.
func (n *simulatedNetwork) target(address string) *simulatedNode {
	var candidates []*simulatedNode
	for _, i := range n.random.Perm(len(n.nodes)) {
		node := &n.nodes[i]
		if n.balancers > 0 || strings.HasPrefix(address, node.address+":") {
			candidates = append(candidates, node)
		}
	}
	if len(candidates) == 0 {
		return nil
	}
	unlucky := n.badPicks > 0
	n.badPicks--
	picked := slices.IndexFunc(candidates, func(node *simulatedNode) bool { return !node.down && node.frozen == unlucky })
	return candidates[max(picked, 0)]
}

func (n *simulatedNetwork) connect(ctx context.Context, network, address string) (net.Conn, error) {
	time.Sleep(time.Millisecond)
	conn, result := n.admit(address)
	switch result {
	case accepts:
		return conn, nil
	case refuses:
		return nil, &net.OpError{Op: "dial", Net: network, Err: syscall.ECONNREFUSED}
	}
	select {
	case <-ctx.Done():
	case <-time.After(2 * time.Second):
	}
	return nil, &net.OpError{Op: "dial", Net: network, Err: syscall.ETIMEDOUT}
}

func (n *simulatedNetwork) admit(address string) (net.Conn, admission) {
	n.mu.Lock()
	defer n.mu.Unlock()
	node := n.target(address)
	switch {
	case node == nil:
		return nil, ignores
	case node.admission != accepts:
		return nil, node.admission
	case node.down:
		return nil, refuses
	}
	near, pipe := net.Pipe()
	far := &simulatedConn{Conn: pipe}
	node.connections = append(node.connections, far)
	go n.serve(node, far)
	return near, accepts
}

func (n *simulatedNetwork) serve(node *simulatedNode, conn *simulatedConn) {
	defer conn.Close()
	for requests := bufio.NewReader(conn); ; {
		r, err := http.ReadRequest(requests)
		if err != nil {
			return
		}
		n.change(func(*simulatedNode) { n.overHTTP++ }, 0)
		resp := n.execute(node, conn, r)
		switch {
		case resp == nil:
		case r.Header.Get("Upgrade") == "":
			resp.ProtoMajor, resp.ProtoMinor, resp.TransferEncoding, resp.Request = 1, 1, []string{"chunked"}, r
			resp.Write(conn)
		case !n.serveSocket(node, conn, r):
			return
		}
	}
}

// execute returns the response to a request, or nil if the client gets none.
func (n *simulatedNetwork) execute(node *simulatedNode, conn *simulatedConn, r *http.Request) *http.Response {
	body, _ := io.ReadAll(r.Body)
	r.Body = io.NopCloser(bytes.NewReader(body))
	time.Sleep(5 * time.Millisecond)
	respond := n.response(node, conn)
	if respond == nil {
		return nil
	}
	resp, _ := respond(r)
	if n.sockets {
		resp.Header.Set("Highwater-Node", "node")
		resp.Header.Set("Sec-WebSocket-Protocol", wire.SocketProtocol)
	}
	return resp
}

// response returns nil for a frozen node or a forgotten connection.
func (n *simulatedNetwork) response(node *simulatedNode, conn *simulatedConn) step {
	n.mu.Lock()
	defer n.mu.Unlock()
	running := 0
	for _, other := range n.nodes {
		if !other.down && !other.frozen {
			running++
		}
	}
	switch {
	case node.frozen, conn.forgotten.Load():
		return nil
	case running < 2:
		return noLeader
	}
	return byRoute(each(lasting(n.ttl, n.ttl)), lasting(n.ttl, n.ttl))
}
