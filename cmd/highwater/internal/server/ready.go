package server

import (
	"slices"

	"github.com/highwater/highwater/cluster"
	"github.com/highwater/highwater/lease"
)

// Ready returns nil if the cluster node is ready and is also a voter. The vote matters because rolling updates and
// disruption budgets stop another node as soon as this node is ready. The cluster's own check cannot require a vote,
// because only a ready node is promoted.
func (a authority) Ready() error {
	if err := a.Node.Ready(); err != nil || a.voter.Load() {
		return err
	}
	seen := a.Status()
	isOwnVote := func(n cluster.NodeStatus) bool { return n.ID == seen.Node && n.Role != cluster.RoleNonvoter }
	if !slices.ContainsFunc(seen.Nodes, isOwnVote) {
		return &lease.Error{Code: lease.CodeNoLeader, Detail: "the node is not a voter yet", Leader: seen.Leader}
	}
	a.voter.Store(true) // cached: every event stream asks regularly, and a node loses its vote only by stopping
	return nil
}
