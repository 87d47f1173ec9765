package cluster

import (
	"cmp"
	"context"
	"sync/atomic"

	"github.com/highwater/highwater/cluster/internal/bootstrap"
	"github.com/highwater/highwater/cluster/internal/peer"
	"github.com/highwater/highwater/cluster/internal/task"
)

// rejoin adds a node back that was removed before this start. The node keeps its data directory and identity,
// which is safe because it has forgotten no vote and no entry.
//
// Its peers report how long ago the removal was at most, and the node compares that with its own uptime, so the clocks
// need not agree.
type rejoin struct {
	node *memberLayer
	// allowed reports whether the node may still ask to rejoin. It becomes false once the node is known to be a member,
	// so that a later removal stops the node.
	allowed atomic.Bool
	removed task.Signal
}

func (c Config) rejoins() bool { return c.Join != nil && c.InitialCluster != "" }

// request handles a peer's report that this node was removed. It returns false if the node must stop.
func (r *rejoin) request() bool {
	r.removed.Notify()
	return r.allowed.Load()
}

// run asks for membership if a peer reports this node's removal before the node is known to be a member. It asks at
// most once.
func (r *rejoin) run() {
	n := r.node
	defer r.allowed.Store(false)
	// Watch for a report of this node's removal until a leader has confirmed this node's state as current, which it
	// does only for a member. Knowing the leader does not prove membership, because Raft sends a last append to a
	// removed node.
	for r.allowed.Load() && n.sleep(peer.QuickPoll) && !n.freshness.confirmed() {
		select {
		case <-r.removed:
			r.join()
			return
		default:
		}
	}
}

func (r *rejoin) join() {
	n := r.node
	// A node may rejoin only if it was removed before it started. The member that reported the removal may not know
	// when it happened, because that member was down or behind. So contact every member first: the handshake stops this
	// node if any of them knows that the removal came after the start.
	n.locator.ContactAll(n.ctx)
	if n.ctx.Err() != nil {
		return
	}
	n.logger.Info("this node was removed earlier; requesting to rejoin")
	before := n.membership.includedAt.Load()
	if _, err := bootstrap.Join(n.ctx, n.bootstrapConfig()); err != nil && n.ctx.Err() == nil {
		n.fail(err)
	}
	// Wait until this node has applied its new membership. Until then, lagging peers may still report the old removal.
	for n.sleep(peer.QuickPoll) {
		if n.membership.includedAt.Load() > before && n.up.checkReplication() == nil {
			return
		}
	}
}

func (n *memberLayer) bootstrapConfig() bootstrap.Config {
	config := bootstrap.Config{
		Store:          n.store,
		Network:        n.network,
		Now:            n.cfg.Now,
		Logger:         n.logger,
		InitialCluster: n.initial,
		OnlyJoins:      n.onlyJoins,
		TokenFloor:     n.cfg.tokenFloor(),
		AutoFloor:      n.cfg.AutoFloor,
		Quiet:          cmp.Or(n.cfg.hooks.quietPeriod, bootstrap.QuietPeriod),
		Observe:        n.peers.RecordInitial,
		Find:           n.cfg.Joined,
	}
	if n.cfg.Join != nil {
		self := Joiner{n.cfg.NodeID, n.store.Identity().Instance, n.network.Addr(), n.cfg.HTTPAdvertise}
		config.Join = func(ctx context.Context) (string, error) { return n.cfg.Join(ctx, self) }
	}
	return config
}
