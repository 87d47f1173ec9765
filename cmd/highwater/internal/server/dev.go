package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/highwater/highwater/cluster"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/overload"
	"github.com/highwater/highwater/internal/version"
	"github.com/highwater/highwater/lease"
)

// devFormTimeout is how long a development cluster may take to become ready.
const devFormTimeout = 30 * time.Second

// DevPortStep is the distance between the API ports of a development cluster.
const DevPortStep = 10

// Dev describes a cluster in one process.
type Dev struct {
	Nodes    int
	DataDir  string // empty: a temporary directory
	Host     string // the host of the API ports; empty: loopback, which the cluster ports always use
	Port     int    // the first node's API port; zero: free ports
	LogLevel string
	Floor    lease.Token
	// RaftTimeout replaces the default in tests that must not see an election.
	RaftTimeout time.Duration
}

// DevCluster is a running development cluster.
type DevCluster struct {
	Members []DevMember
	DataDir string
	// Temporary reports that DataDir is removed when the cluster closes.
	Temporary bool

	nodes  []*Node
	logger hclog.Logger
	ended  chan struct{}

	closeOnce sync.Once
	closeErr  error
}

// DevMember is one node of a development cluster.
type DevMember struct {
	ID          string `json:"id"`
	URL         string `json:"url"`
	HTTPAddr    string `json:"http_addr"`
	ClusterAddr string `json:"cluster_addr"`
	api         net.Listener
	peers       net.Listener
}

// Start returns when the cluster has a leader that every node knows.
func (d Dev) Start(ctx context.Context, logs io.Writer) (_ *DevCluster, err error) {
	members, err := d.listen()
	if err != nil {
		return nil, err
	}
	c := &DevCluster{
		Members: members,
		DataDir: d.DataDir,
		logger:  hclog.New(&hclog.LoggerOptions{Level: hclog.LevelFromString(d.LogLevel), Output: logs}),
		ended:   make(chan struct{}),
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, c.Close())
		}
	}()
	if c.DataDir == "" {
		if c.DataDir, err = os.MkdirTemp("", "highwater-dev-"); err != nil {
			return nil, err
		}
		c.Temporary = true
	}
	for _, m := range members {
		node, err := startNode(ctx, cluster.Config{
			NodeID:           m.ID,
			MemoryLimit:      AdoptMemoryLimit() / int64(len(members)),
			DataDir:          filepath.Join(c.DataDir, m.ID),
			ClusterListener:  m.peers,
			ClusterAdvertise: m.ClusterAddr,
			HTTPAdvertise:    m.HTTPAddr,
			InitialCluster:   c.InitialCluster(),
			LogStore:         cluster.LogStoreWAL,
			TokenFloor:       d.Floor,
			Disposable:       true,
			RaftTimeout:      d.RaftTimeout,
			LeaderWait:       5 * time.Second,
			Version:          version.Number,
			Now:              time.Now,
			Logger:           c.logger.Named(m.ID),
		}, apiConfig{
			Listener:       m.api,
			Metrics:        newRegistry(logs),
			MaxConnections: overload.ConnectionLimit(0, len(members)), // the nodes share the process's descriptors
		})
		if err != nil {
			return nil, err
		}
		c.nodes = append(c.nodes, node)
	}
	return c, c.waitReady(ctx)
}

// listen opens all ports before any node starts. A busy port is then reported at once, and with --port 0 every node
// knows the others' addresses.
func (d Dev) listen() (members []DevMember, err error) {
	defer func() {
		if err != nil {
			closeListeners(members)
		}
	}()
	for i := range d.Nodes {
		m := DevMember{ID: fmt.Sprintf("n%d", i+1)}
		apiPort, peersPort := 0, 0
		if d.Port != 0 {
			apiPort = d.Port + DevPortStep*i
			peersPort = apiPort + 1
		}
		if m.api, err = listenDev(cmp.Or(d.Host, loopback), apiPort); err != nil {
			return members, err
		}
		members = append(members, m)
		if members[i].peers, err = listenDev(loopback, peersPort); err != nil {
			return members, err
		}
		api := *m.api.Addr().(*net.TCPAddr)
		if api.IP.IsUnspecified() { // no client can dial a wildcard address
			api.IP = net.ParseIP(loopback)
		}
		members[i].HTTPAddr = api.String()
		members[i].URL = "http://" + members[i].HTTPAddr
		members[i].ClusterAddr = members[i].peers.Addr().String()
	}
	return members, nil
}

const loopback = "127.0.0.1"

func listenDev(host string, port int) (net.Listener, error) {
	listener, err := net.Listen("tcp", net.JoinHostPort(host, strconv.Itoa(port)))
	if errors.Is(err, syscall.EADDRNOTAVAIL) || errors.As(err, new(*net.DNSError)) {
		return nil, hint.With(fmt.Errorf("--host: %w", err), "name an address of this machine, or 0.0.0.0 for all")
	} else if err != nil {
		return nil, hint.With(fmt.Errorf("port %d: %w", port, err), "choose other ports with --port")
	}
	return listener, nil
}

func closeListeners(members []DevMember) {
	for _, m := range members {
		for _, l := range []net.Listener{m.api, m.peers} {
			if l != nil {
				l.Close()
			}
		}
	}
}

// Exposed reports whether the API listens beyond loopback.
func (c *DevCluster) Exposed() bool { return !c.Members[0].api.Addr().(*net.TCPAddr).IP.IsLoopback() }

// InitialCluster returns the members in the form of --initial-cluster.
func (c *DevCluster) InitialCluster() string {
	entries := make([]string, len(c.Members))
	for i, m := range c.Members {
		entries[i] = m.ID + "=" + m.ClusterAddr
	}
	return strings.Join(entries, ",")
}

// LastToken returns the last token that the first node knows.
func (c *DevCluster) LastToken() lease.Token {
	return lease.Token(c.nodes[0].cluster.Status().LastToken)
}

// waitReady waits until the cluster is ready. It polls, because no event signals readiness.
func (c *DevCluster) waitReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, devFormTimeout)
	defer cancel()
	poll := time.NewTicker(20 * time.Millisecond)
	defer poll.Stop()
	for _, n := range c.nodes {
		for err := n.cluster.Ready(); err != nil; err = n.cluster.Ready() {
			select {
			case <-poll.C:
			case <-n.cluster.Done():
				return n.cluster.Err()
			case <-ctx.Done():
				if errors.Is(ctx.Err(), context.Canceled) {
					return ctx.Err()
				}
				if !c.Temporary {
					err = hint.With(err, "use the --nodes and --port that this --data-dir was created with")
				}
				return fmt.Errorf("the cluster is not ready: %w", err)
			}
		}
	}
	return nil
}

// Wait serves until ctx is cancelled or a node fails.
func (c *DevCluster) Wait(ctx context.Context) error {
	failed := make(chan error, len(c.nodes))
	for _, n := range c.nodes {
		go func() {
			select {
			case <-n.cluster.Done():
				failed <- n.cluster.Err()
			case err := <-n.failed:
				failed <- err
			case <-c.ended:
			}
		}()
	}
	var reason error
	select {
	case <-ctx.Done():
	case reason = <-failed:
	}
	return errors.Join(reason, c.Close())
}

// Close stops all nodes at once, without leadership transfers, and removes a temporary data directory.
func (c *DevCluster) Close() error {
	c.closeOnce.Do(func() {
		close(c.ended)
		// Suppress the errors that the nodes log when they lose each other.
		c.logger.SetLevel(hclog.Off)
		errs := make([]error, len(c.nodes)+1)
		var stopping sync.WaitGroup
		for i, n := range c.nodes {
			stopping.Go(func() { errs[i] = n.stop(false) })
		}
		stopping.Wait()
		closeListeners(c.Members)
		if c.Temporary {
			errs[len(c.nodes)] = os.RemoveAll(c.DataDir)
		}
		c.closeErr = errors.Join(errs...)
	})
	return c.closeErr
}

// Endpoints returns the base URLs of all nodes.
func (c *DevCluster) Endpoints() []string {
	urls := make([]string, len(c.Members))
	for i, m := range c.Members {
		urls[i] = m.URL
	}
	return urls
}
