package cluster

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/highwater/highwater/cluster/internal/nodetest"
	"github.com/highwater/highwater/cluster/internal/task"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// Longer than the defaults, so that a busy machine causes neither elections nor timeouts.
const (
	testRaftTimeout = time.Second
	testLeaderWait  = 15 * time.Second
)

func TestMain(m *testing.M) { nodetest.Main(m) }

// heavy marks a test that -short skips, because it computes for about half a second or more.
func heavy(t *testing.T) {
	t.Helper()
	testkit.SkipIfShort(t, "is too heavy for the quick tier")
}

// mostlyWaits marks a test that -short skips and that runs in parallel, because it mostly waits.
func mostlyWaits(t *testing.T) {
	t.Helper()
	heavy(t)
	t.Parallel()
}

// simulateInParallel runs a test in simulated time, in parallel with others; see simulate.
func simulateInParallel(t *testing.T, test func(t *testing.T)) {
	t.Helper()
	t.Parallel()
	simulate(t, test)
}

// runSimulated is t.Run for a simulated subtest.
func runSimulated(t *testing.T, name string, test func(t *testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { simulateInParallel(t, test) })
}

var verbose = flag.Bool("nodelog", false, "print what nodes log")

// testNet connects the nodes of a cluster, by name.
//
// A dropped direction behaves like a network that loses packets: what was written waits in buffers, deadlines pass, a
// close is not noticed, dialing hangs, and after heal all that waited arrives in order. sever breaks the connections.
type testNet interface {
	// listen listens for a node at addr or, if that is empty, at an address that no other node has had.
	listen(name, addr string) net.Listener
	dial(from string) func(ctx context.Context, addr string) (net.Conn, error)
	drop(from, to string)
	cut(a, b string)
	isolate(name string, others ...string)
	delay(from, to string, d time.Duration)
	sever(a, b string)
	heal(a, b string)
	healAll()
}

// loopback is the testNet of real sockets. It has no faults; a test that needs them must be simulated.
type loopback struct {
	testNet // nil
	t       testing.TB
}

func (l loopback) listen(_, addr string) net.Listener {
	if addr == "" {
		return nodetest.Listen(l.t)
	}
	listener, err := net.Listen("tcp", addr)
	if err != nil {
		l.t.Fatal(err)
	}
	return listener
}

func (loopback) dial(string) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, addr string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	}
}

func (loopback) healAll() {}

// testCluster is a whole cluster in this process. It runs in simulated time and over an in-memory network inside
// simulate, and otherwise over TCP on loopback.
type testCluster struct {
	testing.TB
	net     testNet
	sim     *simCluster // nil outside simulate
	configs []Config
	names   []string

	mu    sync.Mutex
	nodes map[string]*Node // the running ones
}

// startCluster starts n nodes and waits until they are ready. At the end of the
// test it heals the network and checks what must hold after every fault.
func startCluster(t testing.TB, n int, change func(i int, c *Config)) *testCluster {
	t.Helper()
	c := openCluster(t, n, change)
	c.waitReady(c.names...)
	return c
}

// openCluster is startCluster without the waiting.
func openCluster(t testing.TB, n int, change func(i int, c *Config)) *testCluster {
	t.Helper()
	c := configureCluster(t, n, change)
	c.startAll()
	return c
}

// configureCluster is openCluster without starting the nodes.
func configureCluster(t testing.TB, n int, change func(i int, c *Config)) *testCluster {
	t.Helper()
	c := &testCluster{TB: t, sim: newSimCluster(t), nodes: make(map[string]*Node)}
	if c.sim != nil {
		c.net = c.sim
	} else {
		c.net = loopback{t: t}
	}
	dir := t.TempDir()
	var listed []string
	for i := range n {
		name := fmt.Sprintf("n%d", i+1)
		l := c.net.listen(name, "")
		addr := l.Addr().String()
		c.names = append(c.names, name)
		listed = append(listed, name+"="+addr)
		level := hclog.Off
		if *verbose {
			level = hclog.Debug
		}
		c.configs = append(c.configs, Config{
			NodeID:           name,
			DataDir:          filepath.Join(dir, name),
			ClusterListener:  l,
			ClusterListen:    addr,
			ClusterAdvertise: addr,
			HTTPAdvertise:    fmt.Sprintf("127.0.0.1:%d", 8400+10*i),
			LogStore:         LogStore(os.Getenv("HIGHWATER_LOG_STORE")), // as the binary reads it; empty: wal
			Version:          "test",
			RaftTimeout:      testRaftTimeout,
			LeaderWait:       testLeaderWait,
			hooks:            hooks{segmentBytes: 64 << 10}, // each restart scans a whole segment
			Dial:             c.net.dial(name),
			Logger:           hclog.New(&hclog.LoggerOptions{Name: name, Level: level, Output: os.Stderr}),
		})
	}
	for i := range c.configs {
		c.configs[i].InitialCluster = strings.Join(listed, ",")
		if change != nil {
			change(i, &c.configs[i])
		}
	}
	t.Cleanup(func() {
		defer c.stopAll()
		c.net.healAll()
		if !t.Failed() {
			c.check()
		}
	})
	return c
}

// startAll starts the nodes for the first time.
func (c *testCluster) startAll() {
	c.Helper()
	for _, name := range c.names {
		c.config(name).hooks.quietPeriod = time.Nanosecond // no other cluster can know them
		c.start(name)
		c.config(name).hooks.quietPeriod = 0
	}
}

func (c *testCluster) config(name string) *Config {
	for i := range c.configs {
		if c.configs[i].NodeID == name {
			return &c.configs[i]
		}
	}
	c.Fatalf("no node %s", name)
	return nil
}

// start starts a stopped node.
func (c *testCluster) start(name string) *Node {
	c.Helper()
	n, err := c.open(name)
	if err != nil {
		c.Fatalf("open %s: %v", name, err)
	}
	return n
}

// open is start for a node that may refuse to start.
func (c *testCluster) open(name string) (*Node, error) {
	config := *c.config(name)
	c.config(name).ClusterListener = nil // the next start listens on the same address
	if c.sim != nil {
		return c.openProcess(config)
	}
	n, err := Open(context.Background(), config)
	if err == nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.nodes[name] = n
	}
	return n, err
}

// openStray opens a node that the cluster does not track, such as a second process with a member's name.
func (c *testCluster) openStray(config Config) *Node {
	c.Helper()
	if config.ClusterListener == nil {
		config.ClusterListener = c.net.listen(config.NodeID, config.ClusterListen)
	}
	if c.sim != nil {
		config.hooks.awaiting = c.sim.resolveAtEnd
	}
	n, err := Open(c.context(), config)
	if err != nil {
		c.Fatal(err)
	}
	c.Cleanup(func() { n.closeOnce.Do(func() { n.closeErr = n.stop(context.Background()) }) })
	return n
}

func (c *testCluster) node(name string) *Node {
	c.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.nodes[name]
	if n == nil {
		c.Fatalf("node %s does not run", name)
	}
	return n
}

func (c *testCluster) running() []*Node {
	c.mu.Lock()
	defer c.mu.Unlock()
	var nodes []*Node
	for _, name := range c.names {
		if n := c.nodes[name]; n != nil {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// others returns the names of all nodes but one.
func (c *testCluster) others(name string) (others []string) {
	for _, o := range c.names {
		if o != name {
			others = append(others, o)
		}
	}
	return others
}

// kill stops a node like kill -9, as far as one process allows: there is no leadership transfer, and all connections
// break.
func (c *testCluster) kill(name string) {
	c.Helper()
	n := c.node(name)
	c.mu.Lock()
	delete(c.nodes, name)
	c.mu.Unlock()
	if c.sim != nil {
		c.process(name).resume()
	}
	n.closeOnce.Do(func() { n.closeErr = n.stop(context.Background()) })
	if n.closeErr != nil {
		c.Errorf("stop %s: %v", name, n.closeErr)
	}
}

func (c *testCluster) stopAll() {
	var stopping sync.WaitGroup
	for _, n := range c.running() {
		stopping.Go(func() { c.kill(n.cfg.NodeID) })
	}
	stopping.Wait()
	if c.sim != nil {
		c.sim.stopping.Wait()
	}
}

// leader waits until a node leads, and all running nodes that can be ready know it.
func (c *testCluster) leader() *Node {
	c.Helper()
	var leads *Node
	c.eventually("a node leads", func() bool {
		for _, n := range c.running() {
			if l := n.leader.current(); l.self && n.Ready() == nil {
				leads = n
				return true
			}
		}
		return false
	})
	return leads
}

// follower returns a ready node that does not lead.
func (c *testCluster) follower() *Node {
	c.Helper()
	var follows *Node
	c.eventually("a node follows", func() bool {
		for _, n := range c.running() {
			if l := n.leader.current(); l.known() && !l.self && n.Ready() == nil {
				follows = n
				return true
			}
		}
		return false
	})
	return follows
}

// transfer moves leadership as an operator does.
func (c *testCluster) transfer(to string) {
	c.Helper()
	if err := c.leader().MoveLeader(c.context(), to); err != nil {
		c.Fatalf("MoveLeader(%q): %v", to, err)
	}
	c.waitReady(c.names...)
}

func (c *testCluster) waitReady(names ...string) {
	c.Helper()
	for _, name := range names {
		n := c.node(name)
		c.eventually(name+" is ready", func() bool {
			if err := n.Err(); err != nil {
				c.Fatalf("%s: %v", name, err)
			}
			return n.Ready() == nil
		})
	}
}

// eventually waits for a condition that has no event. what states it, as in "n2 is ready".
func (c *testCluster) eventually(what string, ok func() bool) {
	c.Helper()
	testkit.Within(c, nodetest.Timeout, "a condition", func() error {
		if !ok() {
			return errors.New("it is not true that " + what)
		}
		return nil
	})
}

// check verifies what must hold after every fault: all running nodes reach the same digest.
func (c *testCluster) check() {
	nodes := c.running()
	if len(nodes) <= len(c.names)/2 {
		return
	}
	for _, n := range nodes {
		if n.Err() != nil {
			return
		}
	}
	c.eventually("all nodes are in the same state", func() bool {
		first := nodes[0].machine.Info()
		for _, n := range nodes[1:] {
			info := n.machine.Info()
			if info.Index == first.Index && info != first {
				c.Errorf("at entry %d %s has %+v and %s has %+v", info.Index, nodes[0].cfg.NodeID, first, n.cfg.NodeID, info)
				return true
			}
			if info.Index != first.Index {
				return false
			}
		}
		return true
	})
}

func (c *testCluster) context() context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), nodetest.Timeout)
	c.Cleanup(cancel)
	return ctx
}

func acquire(resource, holder string, ttl time.Duration) lease.AcquireRequest {
	return lease.AcquireRequest{Resource: resource, Holder: holder, TTL: ttl}
}

// mustAcquire acquires through a node.
func (c *testCluster) mustAcquire(n *Node, resource string, ttl time.Duration) lease.Lease {
	c.Helper()
	l, err := n.Acquire(c.context(), acquire(resource, n.cfg.NodeID, ttl))
	if err != nil {
		c.Fatalf("acquire %s through %s: %v", resource, n.cfg.NodeID, err)
	}
	return l
}

func applied(err error) lease.Applied {
	if e, ok := errors.AsType[*lease.Error](err); ok {
		return e.Applied
	}
	return ""
}

var sleep = task.Sleep

func earlier(a, b time.Time) time.Time { return slices.MinFunc([]time.Time{a, b}, time.Time.Compare) }
