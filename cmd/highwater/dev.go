package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/highwater/highwater/cluster"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/overload"
	"github.com/highwater/highwater/lease"
)

// devFormTimeout is how long a development cluster may take to become ready.
const devFormTimeout = 30 * time.Second

// Dev runs a cluster in one process, on loopback. Its nodes are those of serve, but without a floor, so that tokens
// start at 1.
type Dev struct {
	printFlags
	Nodes    int    `default:"3" help:"Number of nodes, 1 to 9."`
	DataDir  string `help:"Data directory. Default: a temporary directory, removed on exit."`
	Port     int    `default:"8400" help:"First API port. Each further node adds 10; cluster ports are one higher. 0 picks free ports."`
	LogLevel string `enum:"debug,info,warn,error,off" default:"error" help:"Log level: debug, info, warn, error or off."`
	// floor is the token floor. Only the verification of guards sets it.
	floor lease.Token
	// raftTimeout replaces the default in tests that must not see an election.
	raftTimeout time.Duration
}

// Limits of a development cluster.
const (
	maxDevNodes = 9
	devPortStep = 10
)

func (d *Dev) Validate() error {
	const maxPort = 65535 - devPortStep*(maxDevNodes-1) - 1
	err := cmp.Or(checkRange("--nodes", d.Nodes, 1, maxDevNodes), checkRange("--port", d.Port, 0, maxPort))
	if err != nil {
		return err
	}
	if d.Port == 0 && d.DataDir != "" && d.Nodes > 1 {
		return lease.BadRequest("--port", "must not be 0 with --data-dir, which stores the ports")
	}
	return nil
}

// Run starts the cluster, prints example commands, and serves until ctx is cancelled.
func (d *Dev) Run(ctx context.Context, out *streams) error {
	out.newLogger("", d.LogLevel, "text")
	started, err := d.Start(ctx, out.Err)
	if errors.Is(err, context.Canceled) {
		return nil // interrupted before it was ready
	}
	if err != nil {
		return err
	}
	if err := out.print(started.summary(), started.transcript); err != nil {
		return errors.Join(err, started.Close())
	}
	return started.Wait(ctx)
}

// DevCluster is a running development cluster.
type DevCluster struct {
	nodes   []*Node
	members []devMember
	dataDir string
	logger  hclog.Logger
	// temporary reports that dataDir is removed when the cluster closes.
	temporary bool
	ended     chan struct{}

	closeOnce sync.Once
	closeErr  error
}

type devMember struct {
	ID          string `json:"id"`
	URL         string `json:"url"`
	HTTPAddr    string `json:"http_addr"`
	ClusterAddr string `json:"cluster_addr"`
	api         net.Listener
	peers       net.Listener
}

// Start returns when the cluster has a leader that every node knows.
func (d *Dev) Start(ctx context.Context, logs io.Writer) (_ *DevCluster, err error) {
	members, err := d.listen()
	if err != nil {
		return nil, err
	}
	c := &DevCluster{
		members: members,
		dataDir: d.DataDir,
		logger:  hclog.New(&hclog.LoggerOptions{Level: hclog.LevelFromString(d.LogLevel), Output: logs}),
		ended:   make(chan struct{}),
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, c.Close())
		}
	}()
	if c.dataDir == "" {
		if c.dataDir, err = os.MkdirTemp("", "highwater-dev-"); err != nil {
			return nil, err
		}
		c.temporary = true
	}
	for _, m := range members {
		node, err := StartNode(ctx, cluster.Config{
			NodeID:           m.ID,
			MemoryLimit:      adoptMemoryLimit() / int64(len(members)),
			DataDir:          filepath.Join(c.dataDir, m.ID),
			ClusterListener:  m.peers,
			ClusterAdvertise: m.ClusterAddr,
			HTTPAdvertise:    m.HTTPAddr,
			InitialCluster:   initialCluster(members),
			LogStore:         cluster.LogStoreWAL,
			TokenFloor:       d.floor,
			Disposable:       true,
			RaftTimeout:      d.raftTimeout,
			LeaderWait:       5 * time.Second,
			Version:          buildVersion(),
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
func (d *Dev) listen() (members []devMember, err error) {
	defer func() {
		if err != nil {
			closeListeners(members)
		}
	}()
	for i := range d.Nodes {
		m := devMember{ID: fmt.Sprintf("n%d", i+1)}
		apiPort, peersPort := 0, 0
		if d.Port != 0 {
			apiPort = d.Port + devPortStep*i
			peersPort = apiPort + 1
		}
		if m.api, err = listenLoopback(apiPort); err != nil {
			return members, err
		}
		members = append(members, m)
		if members[i].peers, err = listenLoopback(peersPort); err != nil {
			return members, err
		}
		members[i].HTTPAddr = m.api.Addr().String()
		members[i].URL = "http://" + members[i].HTTPAddr
		members[i].ClusterAddr = members[i].peers.Addr().String()
	}
	return members, nil
}

func listenLoopback(port int) (net.Listener, error) {
	listener, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port))
	if err != nil {
		return nil, hint.With(fmt.Errorf("port %d: %w", port, err), "choose other ports with --port")
	}
	return listener, nil
}

func closeListeners(members []devMember) {
	for _, m := range members {
		for _, l := range []net.Listener{m.api, m.peers} {
			if l != nil {
				l.Close()
			}
		}
	}
}

func initialCluster(members []devMember) string {
	entries := make([]string, len(members))
	for i, m := range members {
		entries[i] = m.ID + "=" + m.ClusterAddr
	}
	return strings.Join(entries, ",")
}

// waitReady polls, because readiness has no event.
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
				if !c.temporary {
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
		closeListeners(c.members)
		if c.temporary {
			errs[len(c.nodes)] = os.RemoveAll(c.dataDir)
		}
		c.closeErr = errors.Join(errs...)
	})
	return c.closeErr
}

// endpoints returns the base URLs of all nodes.
func (c *DevCluster) endpoints() []string {
	urls := make([]string, len(c.members))
	for i, m := range c.members {
		urls[i] = m.URL
	}
	return urls
}

type devSummary struct {
	Nodes   []devMember `json:"nodes"`
	DataDir string      `json:"data_dir"`
}

func (c *DevCluster) summary() devSummary { return devSummary{c.members, c.dataDir} }
