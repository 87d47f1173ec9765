package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/cluster/internal/peer"
	"github.com/highwater/highwater/cluster/internal/task"
	"github.com/highwater/highwater/lease"
)

const (
	// transferTimeout bounds TransferLeadership, which could otherwise wait long for a new leader if the target node
	// dies during the transfer.
	transferTimeout = 3 * time.Second
	// transferTries is how many attempts a leadership transfer gets. On a busy machine, a single attempt can time out.
	transferTries = 3

	seeNodeList = "check the members with highwater node list"
)

var errNoSuccessor = refuse("no other node can lead now", seeNodeList)

// initiator says whether an operator or the cluster itself wants a leadership transfer. A leader that an operator chose
// keeps leadership for ten minutes, even if another voter has a higher priority.
type initiator int

const (
	automatic initiator = iota
	operator
)

// moveLeader performs a transfer on the leader. raft.ErrNotLeader makes the requester retry with the next leader.
func (n *memberLayer) moveLeader(ctx context.Context, target string, by initiator) error {
	l := n.leader.current()
	if l.self && target == n.cfg.NodeID {
		n.preference.noteChosen()
		return nil
	}
	if !l.self {
		return raft.ErrNotLeader
	}
	for left := transferTries; ; left-- {
		to, err := n.transferTarget(ctx, target)
		if err == nil {
			err = n.handOver(ctx, l, to, by)
		}
		if errors.Is(err, raft.ErrNotLeader) || !n.leader.current().same(l) {
			break // leadership has changed, so the transfer may have succeeded even if err is set
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if _, refused := errors.AsType[*lease.Error](err); refused {
			return err
		}
		if left == 1 {
			return refuse(fmt.Sprintf("leadership transfer to %s failed: %v", to.ID, err),
				"try again, or choose another node")
		}
	}
	arrived := func(now *leaderView) bool { return !now.self && (target == "" || now.node == target) }
	now, err := n.awaitView(ctx, func(now *leaderView) bool { return arrived(now) || now.term > l.term })
	if err == nil && !arrived(now) {
		return raft.ErrNotLeader // a node other than the target won; the requester retries with that leader
	}
	return err
}

// transferTarget returns the member that should become leader: the named member if it can lead or, without a name, the
// first of n.successors that responds. It asks the candidates for their status now, because the last periodic health
// poll may predate a crash, and a transfer to a dead node would pause writes for nothing.
func (n *memberLayer) transferTarget(ctx context.Context, name string) (member.Member, error) {
	if name == "" {
		for _, m := range n.successors() {
			ctx, cancel := context.WithTimeout(ctx, n.cfg.RaftTimeout)
			status, err := n.network.StatusOf(ctx, m.ServerID(), m.ClusterAddr)
			cancel()
			// Skip a voter without an applied index, because it is still starting, or is quarantined for divergence.
			if err == nil && status.AppliedIndex > 0 {
				return m, nil
			}
		}
		return member.Member{}, errNoSuccessor
	}
	members := n.members()
	to, ok := members.Find(name)
	switch {
	case !ok:
		return to, noMember("node", name, members)
	case !to.Voter:
		return to, refuse("node "+name+" is not a voter yet", "wait until it has caught up")
	}
	if why := n.unfit(ctx, to); why != "" {
		return to, refuse("node "+name+" cannot lead now: "+why, seeNodeList)
	}
	return to, nil
}

// handOver makes one attempt to transfer leadership, unless the current leader or term differs from that in l. It stops
// new log entries for at most two election timeouts: one for the target to catch up, and one for its election.
func (n *memberLayer) handOver(ctx context.Context, l *leaderView, to member.Member, by initiator) error {
	n.transfers.Add(1)
	paused := n.appending.Acquire(ctx)
	n.transfers.Add(-1)
	if !paused {
		return ctx.Err()
	}
	defer n.appending.Unlock()
	if !n.leader.current().same(l) {
		return raft.ErrNotLeader
	}
	catchUp, cancel := context.WithTimeout(ctx, n.cfg.RaftTimeout)
	defer cancel()
	err := n.transport.HandOver(catchUp, to.ServerID(), raft.ServerAddress(to.ClusterAddr), by == automatic)
	if err != nil {
		return err
	}
	select {
	case <-l.changed:
		return nil
	case <-time.After(n.transport.ElectionTimeout()):
		return errors.New("it has not started an election")
	case <-ctx.Done():
		return ctx.Err()
	}
}

// unfit returns why m should not lead, or "". It retries briefly, because a node is unready for a moment
// after each transfer.
func (n *memberLayer) unfit(ctx context.Context, m member.Member) (why string) {
	ctx, cancel := context.WithTimeout(ctx, peer.PollInterval)
	defer cancel()
	why = "not responding"
	for retry := true; retry; retry = task.Sleep(ctx, minBackoff) {
		if status, err := n.network.StatusOf(ctx, m.ServerID(), m.ClusterAddr); status.Healthy {
			return ""
		} else if err == nil {
			why = status.Reason
		}
	}
	return why
}

// successors returns the other voters, best first: healthy before unhealthy, then unpaused before paused, then by
// priority, and then by applied index.
func (n *memberLayer) successors() member.List {
	voters := n.members().Voters().Without(n.cfg.NodeID)
	rank := make(map[string][]uint64, len(voters))
	for _, m := range voters {
		if status, ok := n.peers.Recent(m); ok && status.Healthy {
			rank[m.ID] = []uint64{1, uint64(n.preference.effectivePriority(m)), status.AppliedIndex}
			if status.Paused {
				rank[m.ID][0] = 0
			}
		}
	}
	slices.SortStableFunc(voters, func(a, b member.Member) int { return slices.Compare(rank[b.ID], rank[a.ID]) })
	return voters
}

// successor returns the voter that n.successors ranks first as the next leader, and whether the last periodic health
// poll found that voter healthy.
func (n *memberLayer) successor() (member.Member, bool) {
	voters := n.successors()
	if len(voters) == 0 {
		return member.Member{}, false
	}
	status, ok := n.peers.Recent(voters[0])
	return voters[0], ok && status.Healthy
}

// awaitSuccessor waits briefly for a healthy successor, because a node is unready for a moment after each transfer.
func (n *memberLayer) awaitSuccessor(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, peer.PollInterval)
	defer cancel()
	for retry := true; retry; retry = task.Sleep(ctx, minBackoff) {
		if _, ok := n.successor(); ok {
			return nil
		}
	}
	return errNoSuccessor
}

// awaitView waits until this node knows a leader and ok accepts the view of it, and returns that view.
func (n *memberLayer) awaitView(ctx context.Context, ok func(*leaderView) bool) (*leaderView, error) {
	for {
		l := n.leader.current()
		if l.known() && ok(l) {
			return l, nil
		}
		select {
		case <-l.changed:
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-n.ctx.Done():
			return nil, n.failure(ctx, errStopping, false)
		}
	}
}
