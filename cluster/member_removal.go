package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/cluster/internal/peer"
	"github.com/highwater/highwater/cluster/internal/task"
	"github.com/highwater/highwater/fsm"
	"github.com/highwater/highwater/internal/quorum"
)

// selfRemovalDelay is how long a leader delays a request to remove itself, so that other changes go first. It handles
// that request by transferring leadership. Two nodes that are both being removed would otherwise pass leadership back
// and forth, so quickly that authority time stalls.
const selfRemovalDelay = 250 * time.Millisecond

// remove removes a member. It runs on the leader. stillWanted, if set, can veto the removal after the checks, which
// take time.
func (ms *membership) remove(ctx context.Context, id string, stillWanted func() error) error {
	n := ms.node
	members, index := n.members(), ms.committed().Index
	gone, ok := members.Find(id)
	if !ok {
		return noMember("id", id, members)
	}
	// Refuse to remove a node that now runs in a second cluster. This cluster's polls of that node are how the second
	// cluster detects the split brain, and why it has stopped serving. The removal would end the polls, and both
	// clusters would then serve.
	status, err := n.network.Status(ctx, gone.ClusterAddr)
	if err == nil && member.NodeID(status.ServerID) == id &&
		status.ClusterID != "" && status.ClusterID != n.store.Identity().ClusterID {
		return refuse(fmt.Sprintf("node %s is running in another cluster, %s", id, status.ClusterID),
			"stop all nodes of that cluster first; if it shares no resource names with this one, stop only "+id)
	}
	// Check the remaining quorum only now, so that the result is fresh. The status query of the node to remove can take
	// seconds.
	if err := ms.confirmQuorum(ctx, members, gone); err != nil {
		return err
	}
	if stillWanted != nil {
		if err := stillWanted(); err != nil {
			return err
		}
	}
	if id == n.cfg.NodeID {
		// The leader does not remove itself. It transfers leadership, and the request is retried with the next leader.
		if err := n.moveLeader(ctx, "", automatic); err != nil {
			return err
		}
		return raft.ErrNotLeader
	}
	proposed := time.Now()
	if err := n.await(ctx, n.raft.Load().RemoveServer(gone.ServerID(), index, 0)); err != nil {
		return err
	}
	ms.noteRemoval(gone.ServerID(), proposed)
	// Remove the node's waiters now. Until the leader's next regular check for dead waiters, a release could grant them
	// a lease that reaches no client.
	if p := n.proposer.Load(); p != nil {
		p.sweepOrphans(n.machine.Query(fsm.Waiting{}).Requests)
	}
	n.logger.Info("removed a node", "node", id, "instance", gone.Instance)
	n.leader.wake.Notify()
	return nil
}

// confirmQuorum refuses the removal of a voter that the quorum needs. It retries briefly, because nodes are unready
// for a moment after a leadership transfer.
func (ms *membership) confirmQuorum(ctx context.Context, members member.List, gone member.Member) error {
	if !gone.Voter {
		return nil
	}
	for end := time.Now().Add(peer.PollInterval); ; {
		last := time.Now().After(end)
		if err := ms.pollQuorum(ctx, members, gone); err == nil || last || !task.Sleep(ctx, peer.QuickPoll) {
			return err
		}
	}
}

// pollQuorum polls the members, and returns an error if removing the member gone would leave no quorum or stop grants.
func (ms *membership) pollQuorum(ctx context.Context, members member.List, gone member.Member) error {
	n, asked := ms.node, time.Now()
	n.peers.Poll(ctx)
	// Decide how strictly to check the remaining voters. If the voter to remove is up, a quorum of the others must be
	// healthy, because a node that merely responds may not acknowledge entries. If the voter to remove is down, the
	// others need only respond. Removing it then loses nothing, and must be possible even while the others are
	// unhealthy, for example short of disk space.
	_, live := n.peers.Since(gone, asked)
	live = live || gone.ServerID() == n.serverID
	others := members.Voters().Without(gone.ID)
	var unfit []string
	for _, m := range others {
		status, responded := n.peers.Since(m, asked)
		if m.ServerID() != n.serverID && (!responded || live && !status.Healthy) {
			unfit = append(unfit, m.ID)
		}
	}
	switch voters := len(others); {
	case voters == 0:
		return refuse("node "+gone.ID+" is the last voter", "add another node with --join first")
	case voters-len(unfit) < quorum.Of(voters):
		return refuse("removing "+gone.ID+" would leave no quorum; not healthy: "+strings.Join(unfit, ", "),
			"repair or remove the unhealthy nodes first")
	}
	if paused := n.pauseWouldStopGrants(members.Voters(), others, unfit...); paused != nil {
		return refuse("removing "+gone.ID+" would stop all grants; paused: "+strings.Join(paused, ", "),
			"run highwater resume first; "+seePaused)
	}
	return nil
}

// silence records since when each member has not responded. Every leader starts with an empty record, so that its own
// time in a partition never counts against others.
type silence map[raft.ServerID]time.Time

// overdue updates s, and returns a member that has been silent for cfg.RemoveDeadAfter and whose removal cfg allows.
func (s silence) overdue(cfg Config, members member.List, responds func(member.Member) bool, now time.Time) (
	dead member.Member, ok bool,
) {
	maps.DeleteFunc(s, func(id raft.ServerID, _ time.Time) bool { return !members.Has(id) })
	for _, m := range members.Without(cfg.NodeID) {
		switch since, silent := s[m.ServerID()]; {
		case cfg.RemoveDeadAfter == 0 || responds(m):
			delete(s, m.ServerID())
		case !silent:
			s[m.ServerID()] = now
		case now.Sub(since) >= cfg.RemoveDeadAfter && (!m.Voter || len(members.Voters()) > cfg.MinVoters):
			dead, ok = m, true
		}
	}
	return dead, ok
}

// removeDead removes at most one member that has been silent for Config.RemoveDeadAfter, with the same checks as
// an operator's request.
func (ms *membership) removeDead(ctx context.Context, silent silence) {
	n := ms.node
	responds := func(m member.Member) bool {
		_, ok := n.peers.Recent(m)
		return ok
	}
	dead, ok := silent.overdue(n.cfg, n.members(), responds, time.Now())
	if !ok || n.splitBrain.refusal() != nil {
		return
	}
	n.logger.Warn("removing a dead node", "node", dead.ID, "after", n.cfg.RemoveDeadAfter)
	stillSilent := func() error {
		if !dead.Voter {
			// The dead node is a nonvoter, so poll it now, to see whether it has returned. A voter needs no extra poll,
			// because remove has just polled all members to check the remaining quorum.
			n.peers.Poll(ctx)
		}
		if responds(dead) {
			return errors.New("it responds again")
		}
		return nil
	}
	if err := ms.remove(ctx, dead.ID, stillSilent); err != nil {
		n.logger.Warn("cannot remove a dead node", "node", dead.ID, "error", err)
		// Restart the node's period of silence, so that the next attempt waits for another RemoveDeadAfter.
		delete(silent, dead.ServerID())
	}
}
