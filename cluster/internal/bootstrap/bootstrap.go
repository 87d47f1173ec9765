// Package bootstrap gives a node with an empty data directory a cluster, by forming a new one or joining a
// running one. It keeps a replaced disk from taking a member's place or forming a second cluster.
package bootstrap

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/cluster/internal/peer"
	"github.com/highwater/highwater/cluster/internal/storage"
	"github.com/highwater/highwater/cluster/internal/task"
	"github.com/highwater/highwater/internal/hint"
)

const (
	pollInterval = 250 * time.Millisecond
	pollTimeout  = 2 * time.Second
	joinInterval = time.Second
	logInterval  = 10 * time.Second

	// QuietPeriod is the default wait before a new cluster is formed. It gives every member of an existing cluster time
	// to poll this node once, which reveals that cluster.
	QuietPeriod = 3 * peer.PollInterval / 2
)

// ErrFormed says why an empty node with --formed waits.
var ErrFormed = hint.With(
	errors.New("waiting to join the cluster: the data directory is empty, and --formed forbids forming a new one"),
	"check that the node's disk is mounted; if no node has its data, see Nodes are empty in docs/incidents.md")

// Config is the input of Run.
type Config struct {
	Store   *storage.Store
	Network *peer.Network
	Now     func() time.Time
	Logger  hclog.Logger

	// Join asks a running cluster to add this node and returns the cluster's ID. If nil, a new cluster is formed.
	Join func(context.Context) (clusterID string, err error)
	// Find, if set, returns the ID of the cluster that runs at the --join address, or "" if there is none yet. An error
	// means that a cluster may be running there, so no new cluster is formed.
	Find func(context.Context) (clusterID string, err error)

	InitialCluster member.List // from member.ParseList
	TokenFloor     string      // the value of --token-floor, which all nodes must share
	AutoFloor      bool        // the floor is automatic, so the clocks must be checked
	// OnlyJoins, if set, reports whether the node must not form a cluster now. The node still becomes a member if the
	// other nodes have already formed a cluster that includes its data directory. peer.Config.OnlyJoins must be the
	// same function.
	OnlyJoins func() bool
	// Quiet is how long to wait before forming a cluster, once all nodes in InitialCluster are up. One of them may look
	// empty only because its disk was replaced. The wait lets the members of its real cluster, which need not be in the
	// list, contact it.
	Quiet time.Duration
	// Observe, if set, receives each response from a listed address.
	Observe func(member.Member, peer.Status)
}

// Run returns the node's identity once it belongs to a cluster and Raft can start. On a node with state it returns at
// once. A bootstrap that a crash interrupted is completed, not decided again. Any error other than ctx's is fatal.
func Run(ctx context.Context, cfg Config) (id member.Identity, err error) {
	st := cfg.Store
	id = st.Identity()
	switch {
	case id.Refused != "" && (id.ClusterID != "" || cfg.Join == nil):
		return id, storedRefusal(id, st.Dir())
	case id.Bootstrapped || id.Joined():
		return id, nil
	case id.ClusterID == "":
		members, joined, err := formOrJoin(ctx, cfg, id)
		if err != nil {
			return id, err
		}
		id.Refused = ""
		if joined != "" {
			id.ClusterID = joined
			return id, st.SaveIdentity(id)
		}
		if err := st.SaveFormed(cfg.Now().UnixMilli()); err != nil {
			return id, err
		}
		id.ClusterID, id.Initial = members.ClusterID(), members
		cfg.Logger.Info("forming a new cluster", "nodes", members.String(), "cluster", id.ClusterID,
			"hint", "if this node should rejoin an existing cluster, stop it now")
	}
	err = st.Initialize(id)
	return st.Identity(), err
}

// formOrJoin returns either the members of a new cluster or the ID of the cluster that added this node.
func formOrJoin(ctx context.Context, cfg Config, own member.Identity) (members member.List, joined string, err error) {
	_, listed := cfg.InitialCluster.Find(own.NodeID)
	if cfg.Join == nil || listed && own.Refused == "" {
		members, err = agree(ctx, cfg, own)
		if _, exists := errors.AsType[clusterExists](err); !exists {
			return members, "", err
		}
		// A cluster already exists. Store that this node must not form a new one, because the existing cluster may be
		// out of reach at the next start.
		own.Refused = err.Error()
		if err := cfg.Store.SaveIdentity(own); err != nil {
			return nil, "", err
		}
	}
	// Keep polling the nodes in --initial-cluster while this node asks to join. That can take many seconds, and without
	// polls this node would report them as not responding.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func(cfg Config) {
		for task.Sleep(ctx, peer.PollInterval) {
			poll(ctx, cfg, own)
		}
	}(cfg)
	if listed {
		cfg.Logger.Info("not forming a new cluster", "reason", own.Refused,
			"hint", "if that cluster is permanently gone, empty "+cfg.Store.Dir())
		// This node asks to join because it has found an existing cluster. If this node has missed a poll while the
		// other listed nodes formed a cluster, it may have found that very cluster, and already be one of its first
		// members. So check for that before each request to join. The request alone might never succeed, because the
		// cluster may need this node's vote to elect the leader that would handle it.
		join := cfg.Join
		cfg.Join = func(ctx context.Context) (string, error) {
			first := decided(cfg, own, poll(ctx, cfg, own))
			if first != nil && own.Refused == clusterExists(first.ClusterID()).Error() {
				members = first
				return first.ClusterID(), nil
			}
			return join(ctx)
		}
	}
	cfg.Logger.Info("requesting to join the cluster", "node", own.NodeID, "instance", own.Instance)
	joined, err = Join(ctx, cfg)
	if members != nil {
		return members, "", nil
	}
	return nil, joined, err
}
