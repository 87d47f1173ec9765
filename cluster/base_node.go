package cluster

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/cluster/internal/peer"
	"github.com/highwater/highwater/cluster/internal/raftnet"
	"github.com/highwater/highwater/cluster/internal/storage"
	"github.com/highwater/highwater/cluster/internal/task"
	"github.com/highwater/highwater/fsm"
)

// logInterval is how often a persistent problem is logged.
const logInterval = 10 * time.Second

// baseLayer holds what every part of a node uses.
type baseLayer struct {
	*lifecycle
	cfg Config
	// predecessors has the IDs of old clusters whose nodes must exit if they connect, mainly from Config.Replaces. They
	// are in addition to those in the stored identity.
	predecessors []string
	initial      member.List // --initial-cluster
	serverID     raft.ServerID
	metrics      metrics
	waits        waits
	freeLists    freeLists
	up           upcalls

	store        *storage.Store
	network      *peer.Network
	peers        *peer.Monitor
	locator      *peer.Locator
	machine      *fsm.Machine
	stateChanged task.Broadcast
	raft         atomic.Pointer[raft.Raft] // nil until the node belongs to a cluster
	transport    *raftnet.Transport        // set before Raft starts
}

const (
	// responseTimeout is how long a known leader may take to respond.
	responseTimeout = 10 * time.Second
	// oldLeaderGrace is how long a request that cannot be retried still waits for the old leader's response after the
	// leader has changed.
	oldLeaderGrace = time.Second
	// minBackoff and maxBackoff bound the pause between attempts with the same leader.
	minBackoff = 5 * time.Millisecond
	maxBackoff = 100 * time.Millisecond
)

// stallTimeout is how long a leader waits for one commit, or for a quorum to confirm that its state matches theirs,
// before it steps down. A long Raft timeout extends it. Raft alone would keep a leader that makes no progress forever,
// because its heartbeats still succeed.
const stallTimeout = 5 * time.Second

func (n *baseLayer) stallTimeout() time.Duration { return max(stallTimeout, 4*n.cfg.RaftTimeout) }

// pollTimeout bounds one round of status queries to the other nodes. It is several Raft timeouts long, because a query
// may first need a TLS connection, which takes three round trips to open.
func (n *baseLayer) pollTimeout() time.Duration { return max(peer.PollInterval, 4*n.cfg.RaftTimeout) }

// members returns the latest configuration in the log, which may be uncommitted.
func (n *baseLayer) members() member.List { return member.Of(n.raft.Load()) }

const surveyTimeout = 2 * time.Second

// survey queries the other members in the list now, and returns the statuses of those that respond, by node ID.
func (n *baseLayer) survey(members member.List) map[string]peer.Status {
	// Return at once if there is nobody else to query. The length of the list does not show that, because this node may
	// not be in the list, as when a nonvoter queries the voters.
	if len(members.Without(n.cfg.NodeID)) == 0 {
		return nil
	}
	return n.peers.Survey(n.ctx, members, min(n.pollTimeout(), surveyTimeout))
}

// offlineMachine returns a state machine that belongs to no running node.
func offlineMachine() *fsm.Machine { return fsm.NewMachine(func(error) {}, nil, nil) }

// statusAt queries whichever node is at addr.
func (n *baseLayer) statusAt(ctx context.Context, addr string, timeout time.Duration) (peer.Status, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return n.network.Status(ctx, addr)
}
