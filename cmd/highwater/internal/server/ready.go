package server

import (
	"slices"

	"github.com/highwater/highwater/cluster"
	"github.com/highwater/highwater/lease"
)

// Ready returns nil if the node is ready and is also a voter. Rolling updates and disruption budgets stop the next node
// as soon as this node is ready, so this node must already count toward the quorum. cluster.Node.Ready cannot have that
// condition, because the leader promotes a node only once it is ready.
func (a authority) Ready() error {
	if err := a.Node.Ready(); err != nil || a.voter.Load() {
		return err
	}
	seen := a.Status()
	isOwnVote := func(n cluster.NodeStatus) bool { return n.ID == seen.Node && n.Role != cluster.RoleNonvoter }
	if !slices.ContainsFunc(seen.Nodes, isOwnVote) {
		return &lease.Error{Code: lease.CodeNoLeader, Detail: "the node is not a voter yet", Leader: seen.Leader}
	}
	// Cache the result, because every event stream calls Ready regularly. A running node never goes back to being a
	// nonvoter.
	a.voter.Store(true)
	return nil
}
