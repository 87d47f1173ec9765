package cluster

import (
	"context"
	"encoding/json/v2"
	"fmt"
	"strings"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// AddMember adds a nonvoter, which becomes a voter once it has caught up, and returns the cluster's ID.
// Adding an existing member only updates its address.
func (n *Node) AddMember(ctx context.Context, j Joiner) (clusterID string, err error) {
	if err := j.check(n.members()); err != nil {
		return "", err
	}
	if err := n.administer(ctx, memberRequest{Add: &j}, true); err != nil {
		return "", err
	}
	return n.store.Identity().ClusterID, nil
}

func (j Joiner) check(members member.List) error {
	if !member.ValidNodeID(j.ID) {
		return badNodeID("id", j.ID)
	}
	if !member.ValidInstance(j.Instance) {
		return lease.BadRequest("instance", "must be the 32 hexadecimal digits that the node logs, not %q", j.Instance)
	}
	if err := checkAddrField("cluster_addr", j.ClusterAddr, members); err != nil {
		return err
	}
	if err := checkAddrField("http_addr", j.HTTPAddr, members); err != nil && j.HTTPAddr != "" {
		return err
	}
	for _, m := range members {
		if member.OnLoopback(m.ClusterAddr) && !member.OnLoopback(j.ClusterAddr) {
			return refuse(
				fmt.Sprintf("node %s has the loopback address %s, which %s cannot dial", m.ID, m.ClusterAddr, j.ID),
				"restart "+m.ID+" with a --cluster-addr that all nodes can dial")
		}
	}
	return nil
}

func checkAddrField(field, addr string, members member.List) error {
	err := member.CheckAdvertised(field, addr, members.Addrs())
	if err == nil {
		return nil
	}
	bad := lease.BadRequest(field, "%s", strings.TrimPrefix(err.Error(), field+": "))
	bad.Procedure = hint.Of(err)
	return bad
}

// RemoveNode removes a member. Removing a voter is refused unless a quorum of the remaining voters is healthy. If the
// voter to remove is down, it is enough that a quorum of the remaining voters responds.
func (n *Node) RemoveNode(ctx context.Context, id string) error {
	if !member.ValidNodeID(id) {
		return badNodeID("id", id)
	}
	err := n.administer(ctx, memberRequest{Remove: id}, true)
	if id == n.cfg.NodeID && n.membership.removed.Load() {
		return nil // this node learned of its removal before the response arrived
	}
	return err
}

func (n *Node) administer(ctx context.Context, m memberRequest, retryable bool) error {
	data, err := json.Marshal(m)
	if err != nil {
		return err
	}
	_, _, err = n.send(ctx, request{kind: callMembers, retryable: retryable},
		func(dst []byte) []byte { return append(dst, data...) })
	return err
}

func badNodeID(field, id string) error {
	return lease.BadRequest(field, "must be 1 to %d letters, digits, '-' or '_', not %q", member.MaxNodeID, id)
}

// MoveLeader transfers leadership to a member or, if to is empty, to the healthy voter with the highest priority, and
// among equals to the most current. It can be called on any node, and returns when that node knows the new leader. That
// leader ignores Config.LeaderPriority for ten minutes.
func (n *Node) MoveLeader(ctx context.Context, to string) error {
	if to != "" && !member.ValidNodeID(to) {
		return badNodeID("node", to)
	}
	// A linearizable read brings this node's view of the leader up to date.
	if _, err := n.GetFloor(ctx); err != nil {
		return err
	}
	before := n.leader.current().term
	if err := n.administer(ctx, memberRequest{Lead: &to}, to != ""); err != nil {
		return err
	}
	// The transfer has succeeded. Wait until this node knows the new leader, because it may be the last to find out.
	_, err := n.awaitView(ctx, func(l *leaderView) bool { return l.node == to || l.term > before })
	if err != nil {
		return n.failure(ctx, errStopping, true) // leadership has moved, so the error must not say "not applied"
	}
	return nil
}

// TransferLeadership makes another node the leader, chosen as by MoveLeader, within 3 s. It fails unless this node
// leads.
func (n *Node) TransferLeadership(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	return n.moveLeader(ctx, "", automatic)
}

// tryTransfer is TransferLeadership with the error logged.
func (n *Node) tryTransfer(ctx context.Context) bool {
	err := n.TransferLeadership(ctx)
	if err != nil {
		n.logger.Warn("leadership transfer failed", "error", err)
	}
	return err == nil
}

// RejoinsOnRestart reports whether the node stopped because it was removed, and is configured to ask for
// membership when it is opened again. The caller should not restart it automatically.
func (n *Node) RejoinsOnRestart() bool { return n.cfg.rejoins() && n.membership.removed.Load() }
