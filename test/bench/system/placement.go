package system

import (
	"context"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/highwater/highwater/test/bench/load"
)

// Placement says which nodes the workers use.
type Placement string

// These give each worker its own client.
const (
	Spread     Placement = "spread"  // one node each: round robin, starting at the leader
	Roaming    Placement = "roaming" // every node, listed from the one that Spread would choose
	AtLeader   Placement = "at the leader"
	AtFollower Placement = "at a follower"
	Balanced   Placement = "balanced" // through a load balancer
)

// These give all workers one client.
const (
	SharedLeader   Placement = "leader"
	SharedFollower Placement = "follower"
	SharedAll      Placement = "all nodes"
	SharedBalanced Placement = "balancer"
)

// Dial connects the clients for a number of workers.
func (c *Cluster) Dial(ctx context.Context, p Placement, workers int) ([]load.Client, error) {
	nodes, err := c.Nodes(ctx)
	if err != nil {
		return nil, err
	}
	if p == Balanced || p == SharedBalanced {
		addr, err := c.balancerAddr(ctx)
		if err != nil {
			return nil, err
		}
		nodes = []*Node{{addr: addr}}
	}
	endpoints := p.endpoints(nodes, workers)
	clients := make([]load.Client, len(endpoints))
	var group errgroup.Group
	group.SetLimit(32) // ZooKeeper's listen backlog is 50
	for i, addrs := range endpoints {
		group.Go(func() (err error) {
			clients[i], err = c.service.dial(ctx, addrs)
			return err
		})
	}
	if err := group.Wait(); err != nil {
		load.Close(clients)
		return nil, err
	}
	return clients, nil
}

// endpoints returns each client's addresses, given the nodes with the leader first.
func (p Placement) endpoints(nodes []*Node, workers int) (clients [][]string) {
	var addrs []string
	for _, n := range nodes {
		addrs = append(addrs, n.addr)
	}
	switch p {
	case AtLeader:
		return slices.Repeat([][]string{addrs[:1]}, workers)
	case AtFollower:
		return slices.Repeat([][]string{addrs[1:2]}, workers)
	case SharedLeader, SharedBalanced:
		return [][]string{addrs[:1]}
	case SharedFollower:
		return [][]string{addrs[1:2]}
	case SharedAll:
		slices.Reverse(addrs) // a client that prefers the leader has to find it
		return [][]string{addrs}
	}
	for i := range workers {
		first := i % len(addrs)
		own := slices.Concat(addrs[first:], addrs[:first])
		if p == Spread {
			own = own[:1]
		}
		clients = append(clients, own)
	}
	return clients
}
