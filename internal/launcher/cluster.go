//go:build unix

package launcher

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/highwater/highwater/internal/freeport"
)

// ClusterConfig configures a [Cluster]. The cluster closes its Disks, Network and Links.
type ClusterConfig struct {
	// Binary is the path of the highwater program.
	Binary string
	// Dir receives the data directories and logs: n1, n1.log and so on.
	Dir string
	// Nodes is the number of nodes. Zero means three.
	Nodes int
	// LogStore is wal, bolt, or empty for the default.
	LogStore string
	// TokenFloor is auto, a number, or empty for the default.
	TokenFloor string
	// Args are additional flags for every node.
	Args []string
	// Disks, if not nil, hold the data directories in place of Dir.
	Disks []*Disk
	// Network, if not nil, gives each node a network namespace in place of loopback.
	Network *Network
	// Links, if not nil, carry the traffic between nodes.
	Links *Links
	// Clocks lets [Cluster.Step] shift the nodes' wall clocks.
	Clocks bool
}

// Cluster is a set of highwater serve processes. Nodes are numbered from 0, and node 0 has the ID n1.
type Cluster struct {
	config ClusterConfig
	nodes  []*node
	http   *http.Client
	close  func() error
}

// node is a member's configuration and data directory, which outlive its processes.
type node struct {
	id, dataDir, logPath, clock string
	logPipe                     *logPipe // nil if the node writes to its log file directly

	mu               sync.Mutex
	httpAddr, listen string
	clusterAddr      string   // advertised to the other nodes
	joins            bool     // whether it joins an existing cluster
	process          *Process // nil until the first start
	binary           string   // overrides ClusterConfig.Binary
}

// NewCluster allocates addresses, and starts nothing. If it fails, it closes the disks, network and links of config.
func NewCluster(config ClusterConfig) (*Cluster, error) {
	if config.Nodes == 0 {
		config.Nodes = 3
	}
	c := &Cluster{config: config, http: &http.Client{Timeout: 5 * time.Second}}
	c.close = sync.OnceValue(c.shutDown)
	for i := range config.Nodes {
		id := NodeID(i)
		n := &node{
			id:      id,
			dataDir: filepath.Join(config.Dir, id),
			logPath: filepath.Join(config.Dir, id+".log"),
			clock:   filepath.Join(config.Dir, id+".clock"),
		}
		if config.Disks != nil {
			n.dataDir = filepath.Join(config.Disks[i].dir, "data")
		}
		c.nodes = append(c.nodes, n)
		if config.Clocks {
			if err := os.WriteFile(n.clock, []byte("0s"), 0o644); err != nil {
				return nil, errors.Join(err, c.Close())
			}
		}
		if err := c.Move(i); err != nil {
			return nil, errors.Join(err, c.Close())
		}
	}
	return c, nil
}

// Move gives a stopped node new addresses. In a Network, it keeps its host name.
func (c *Cluster) Move(i int) error {
	n := c.nodes[i]
	httpAddr, listen, clusterAddr := "", "", ""
	if network := c.config.Network; network != nil {
		if err := network.Move(i); err != nil {
			return err
		}
		httpAddr, listen, clusterAddr = network.IP(i)+":8400", network.IP(i)+":8401", n.id+":8401"
	} else {
		ports, err := freeport.Pick(2)
		if err != nil {
			return err
		}
		httpAddr, listen = fmt.Sprint("127.0.0.1:", ports[0]), fmt.Sprint("127.0.0.1:", ports[1])
		clusterAddr = listen
	}
	if c.config.Links != nil {
		var err error
		if clusterAddr, err = c.config.Links.Listen(n.id, listen); err != nil {
			return err
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.httpAddr, n.listen, n.clusterAddr = httpAddr, listen, clusterAddr
	return nil
}

// ConfigOf returns the configuration of c.
func ConfigOf(c *Cluster) ClusterConfig { return c.config }

// NodeID returns the ID of node i in any cluster.
func NodeID(i int) string { return fmt.Sprint("n", i+1) }

// Size is the number of nodes.
func (c *Cluster) Size() int { return len(c.nodes) }

// Endpoint is the base URL of a node's API.
func (c *Cluster) Endpoint(i int) string { return "http://" + c.Addr(i) }

// Addr is the host and port of a node's API.
func (c *Cluster) Addr(i int) string {
	n := c.nodes[i]
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.httpAddr
}

// Endpoints are the base URLs of all nodes' APIs.
func (c *Cluster) Endpoints() []string {
	var all []string
	for i := range c.nodes {
		all = append(all, c.Endpoint(i))
	}
	return all
}

// DataDir is a node's data directory.
func (c *Cluster) DataDir(i int) string { return c.nodes[i].dataDir }

// Args returns the arguments of a node's process.
func Args(c *Cluster, i int, httpAddr string) []string {
	var members, others []string
	for k, m := range c.nodes {
		m.mu.Lock()
		members = append(members, m.id+"="+m.clusterAddr)
		if k != i {
			others = append(others, "http://"+m.httpAddr)
		}
		m.mu.Unlock()
	}
	n := c.nodes[i]
	n.mu.Lock()
	defer n.mu.Unlock()
	args := []string{
		"serve", "--node-id", n.id, "--data-dir", n.dataDir,
		"--http-addr", httpAddr, "--cluster-addr", n.listen, "--cluster-advertise", n.clusterAddr,
	}
	if n.joins {
		args = append(args, "--join", strings.Join(others, ","))
	} else {
		args = append(args, "--initial-cluster", strings.Join(members, ","))
	}
	if c.config.LogStore != "" {
		args = append(args, "--log-store", c.config.LogStore)
	}
	if c.config.TokenFloor != "" {
		args = append(args, "--token-floor", c.config.TokenFloor)
	}
	if c.config.Network != nil {
		args = append(args, "--insecure-http", "--insecure-cluster")
	}
	if c.config.Clocks {
		args = append(args, "--wall-clock-offset", n.clock)
	}
	return append(args, c.config.Args...)
}

// Start runs a node's process. It does not wait until the node is ready.
func (c *Cluster) Start(i int) error { return StartAt(c, i, c.Addr(i)) }

// StartAt is Start with another address for the API.
func StartAt(c *Cluster, i int, httpAddr string) error {
	n, args := c.nodes[i], Args(c, i, httpAddr)
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.process != nil && n.process.Running() {
		return fmt.Errorf("%s is already running as process %d", n.id, n.process.Pid())
	}
	command := append([]string{cmp.Or(n.binary, c.config.Binary)}, args...)
	if c.config.Network != nil {
		command = c.config.Network.inside(i, command...)
	}
	var p *Process
	var err error
	if n.logPipe != nil {
		p, err = startProcess(command[0], n.logPipe.in, command[1:]...)
	} else {
		p, err = StartProcess(command[0], n.logPath, command[1:]...)
	}
	if err != nil {
		return fmt.Errorf("starting %s: %w", n.id, err)
	}
	n.process = p
	return nil
}

// PipeLogs makes the nodes write their output to pipes, which can be blocked. Call it before they start.
func PipeLogs(c *Cluster) (err error) {
	for _, n := range c.nodes {
		if n.logPipe, err = newLogPipe(n.logPath); err != nil {
			return err
		}
	}
	return nil
}

// BlockLog blocks a node's output until unblock is called. It requires PipeLogs.
func BlockLog(c *Cluster, i int) (unblock func()) { return c.nodes[i].logPipe.block() }

// Use selects the program that a node runs from its next start.
func (c *Cluster) Use(i int, binary string) {
	n := c.nodes[i]
	n.mu.Lock()
	defer n.mu.Unlock()
	n.binary = binary
}

// StartAll runs every node's process.
func (c *Cluster) StartAll() error {
	for i := range c.nodes {
		if err := c.Start(i); err != nil {
			return err
		}
	}
	return nil
}

// Process returns a node's current or last process, or nil if it was never started.
func (c *Cluster) Process(i int) *Process {
	n := c.nodes[i]
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.process
}

// active reports whether a node is running and not paused.
func (c *Cluster) active(i int) bool {
	p := c.Process(i)
	return p != nil && p.Running() && !p.Paused()
}

// Kill sends SIGKILL to a node and waits for it to exit.
func (c *Cluster) Kill(i int) error {
	p := c.Process(i)
	if p == nil {
		return nil
	}
	if err := p.Signal(syscall.SIGKILL); err != nil {
		return err
	}
	<-p.Done()
	return nil
}

// Pause sends SIGSTOP to a node. Its connections stay open and its clocks keep running.
func (c *Cluster) Pause(i int) error { return c.signal(i, syscall.SIGSTOP) }

// Resume sends SIGCONT to a node.
func (c *Cluster) Resume(i int) error { return c.signal(i, syscall.SIGCONT) }

func (c *Cluster) signal(i int, s syscall.Signal) error {
	p := c.Process(i)
	if p == nil {
		return fmt.Errorf("%s was never started", c.nodes[i].id)
	}
	return p.Signal(s)
}

// Stop sends SIGTERM to a node and returns its exit code. If ctx is done first, it kills the node and returns an error.
func (c *Cluster) Stop(ctx context.Context, i int) (int, error) {
	if err := c.signal(i, syscall.SIGTERM); err != nil {
		return 0, err
	}
	p := c.Process(i)
	select {
	case <-p.Done():
		return p.ExitCode(), nil
	case <-ctx.Done():
		return 0, errors.Join(fmt.Errorf("%s did not exit on SIGTERM", c.nodes[i].id), c.Kill(i))
	}
}

// Wipe removes a stopped node's data directory.
func (c *Cluster) Wipe(i int) error {
	if p := c.Process(i); p != nil && p.Running() {
		return fmt.Errorf("%s is still running", c.nodes[i].id)
	}
	return os.RemoveAll(c.nodes[i].dataDir)
}

// Joins makes a node start with --join in place of --initial-cluster.
func (c *Cluster) Joins(i int) {
	n := c.nodes[i]
	n.mu.Lock()
	defer n.mu.Unlock()
	n.joins = true
}

// Step sets the offset of a node's wall clock from the real time.
func (c *Cluster) Step(i int, by time.Duration) error {
	// Replace the file atomically, because the node polls it.
	next := c.nodes[i].clock + ".next"
	if err := os.WriteFile(next, []byte(by.String()), 0o644); err != nil {
		return err
	}
	return os.Rename(next, c.nodes[i].clock)
}

// Cut drops, or holds back, what one node sends to another.
func (c *Cluster) Cut(from, to int) error {
	if c.config.Network != nil {
		return c.config.Network.Cut(from, to)
	}
	c.config.Links.Cut(c.nodes[from].id, c.nodes[to].id)
	return nil
}

// Split cuts all links between the given nodes and the others, in both directions.
func (c *Cluster) Split(side ...int) error {
	var err error
	for _, a := range side {
		for b := range c.nodes {
			if !slices.Contains(side, b) {
				err = errors.Join(err, c.Cut(a, b), c.Cut(b, a))
			}
		}
	}
	return err
}

// Heal restores all links.
func (c *Cluster) Heal() error {
	if c.config.Network != nil {
		return c.config.Network.Heal()
	}
	c.config.Links.Heal()
	return nil
}

// Close kills all nodes. Later calls return the first result.
func (c *Cluster) Close() error { return c.close() }

func (c *Cluster) shutDown() error {
	var all error
	for i, n := range c.nodes {
		all = errors.Join(all, c.Kill(i))
		if n.logPipe != nil {
			all = errors.Join(all, n.logPipe.close())
		}
	}
	c.http.CloseIdleConnections()
	for _, d := range c.config.Disks {
		all = errors.Join(all, d.Close())
	}
	if c.config.Links != nil {
		all = errors.Join(all, c.config.Links.Close())
	}
	if c.config.Network != nil {
		all = errors.Join(all, c.config.Network.Close())
	}
	return all
}

// Log returns the output of a node's processes so far.
func (c *Cluster) Log(i int) string {
	b, err := os.ReadFile(c.nodes[i].logPath)
	if err != nil {
		return err.Error()
	}
	return string(b)
}
