// Package system starts clusters of Highwater, etcd and ZooKeeper on loopback, and connects clients to them.
package system

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/test/bench/delay"
	"github.com/highwater/highwater/test/bench/load"
)

// Service is a server program and its client. A value serves one cluster at a time.
type Service interface {
	// SharedPlacements lists the ways to connect a client that all workers share.
	SharedPlacements() []Placement

	// configure sets each node's command, which runs in dir, and writes the files that it needs.
	configure(ctx context.Context, dir string, nodes []*Node) error
	// status fails unless the node is ready.
	status(ctx context.Context, n *Node) (status, error)
	dial(ctx context.Context, addrs []string) (load.Client, error)
}

type status struct {
	leader bool
	term   int
}

// Cluster is a set of running nodes.
type Cluster struct {
	service   Service
	dir       string
	nodes     []*Node
	balancer  *Node // nil until a placement needs it
	roundTrip time.Duration
	network   *delay.Network // nil on plain loopback
	term      int            // up to which elections were counted
}

// Start returns a ready cluster whose files are in a new directory under parent.
func Start(ctx context.Context, service Service, size int, parent string) (*Cluster, error) {
	return StartDelayed(ctx, service, size, parent, 0)
}

// StartDelayed is like [Start], with a round trip between any two nodes. Clients are not delayed.
// The program must have called [delay.Main].
func StartDelayed(ctx context.Context, service Service, size int, parent string, roundTrip time.Duration) (*Cluster, error) {
	dir, err := os.MkdirTemp(parent, "cluster-")
	if err != nil {
		return nil, err
	}
	c := &Cluster{service: service, dir: dir, roundTrip: roundTrip}
	if err := c.start(ctx, size); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

func (c *Cluster) start(ctx context.Context, size int) (err error) {
	for i := range size {
		n, err := newNode(i+1, c.dir)
		if err != nil {
			return err
		}
		c.nodes = append(c.nodes, n)
	}
	if err := c.delayNetwork(); err != nil {
		return err
	}
	if err := c.service.configure(ctx, c.dir, c.nodes); err != nil {
		return err
	}
	for _, n := range c.nodes {
		if nodeCores != "" {
			n.command = append([]string{"taskset", "--cpu-list", nodeCores}, n.command...)
		}
		if err := n.start(); err != nil {
			return err
		}
	}
	_, c.term, err = c.leader(ctx)
	return err
}

// Close kills the nodes and deletes their files.
func (c *Cluster) Close() {
	for _, n := range c.nodes {
		n.Kill()
	}
	if c.balancer != nil {
		c.balancer.Kill()
	}
	if c.network != nil {
		c.network.Close()
	}
	_ = os.RemoveAll(c.dir)
}

// Restart starts a killed node and waits until it is ready.
func (c *Cluster) Restart(ctx context.Context, n *Node) error {
	if err := n.start(); err != nil {
		return err
	}
	_, err := c.awaitReady(ctx, n)
	return err
}

func (c *Cluster) awaitReady(ctx context.Context, n *Node) (s status, err error) {
	err = n.await(ctx, func(ctx context.Context) (err error) {
		s, err = c.service.status(ctx, n)
		return err
	})
	return s, err
}

// leader waits until every node is ready and one of them leads.
func (c *Cluster) leader(ctx context.Context) (index, term int, err error) {
	for began := time.Now(); time.Since(began) < time.Minute; {
		statuses := make([]status, len(c.nodes))
		for i, n := range c.nodes {
			if statuses[i], err = c.awaitReady(ctx, n); err != nil {
				return 0, 0, err
			}
		}
		if i := slices.IndexFunc(statuses, func(s status) bool { return s.leader }); i >= 0 {
			return i, statuses[i].term, nil
		}
	}
	return 0, 0, errors.New("no leader within a minute")
}

// Nodes returns the nodes, leader first.
func (c *Cluster) Nodes(ctx context.Context) ([]*Node, error) {
	i, _, err := c.leader(ctx)
	return slices.Concat(c.nodes[i:], c.nodes[:i]), err
}

// Elections returns the number of terms that began since the last call, or since [Start] returned.
func (c *Cluster) Elections(ctx context.Context) (int, error) {
	_, term, err := c.leader(ctx)
	if err != nil {
		return 0, err
	}
	elections := term - c.term
	c.term = term
	return elections, nil
}

// initialCluster formats the --initial-cluster flag of Highwater and etcd.
func initialCluster(nodes []*Node, scheme string) string {
	var members []string
	for _, n := range nodes {
		members = append(members, n.name()+"="+scheme+n.advertised)
	}
	return strings.Join(members, ",")
}
