package cluster

import (
	"fmt"
	"math"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/raftnet"
	"github.com/highwater/highwater/fsm"
)

const (
	// commitTimeout is how soon an idle leader tells followers what is committed.
	commitTimeout = 20 * time.Millisecond
	// maxAppendEntries is how many entries, of up to a MiB each, Raft reads for one request.
	maxAppendEntries = 128
)

func (n *Node) startRaft(restarted bool) error {
	// Read the last membership before starting Raft, which may install a snapshot and empty the log.
	index, err := n.store.LastMembership()
	if err != nil {
		return err
	}
	n.membership.includedAt.Store(index)
	n.store.OnCorrupt(func() { n.snapshots.add(snapshotBytes) })
	logger := raftnet.Logger(n.ctx, n.logger.Named("raft"))
	conf := raft.DefaultConfig()
	conf.LocalID = n.serverID
	conf.ProtocolVersion = 3
	conf.HeartbeatTimeout = n.cfg.RaftTimeout
	conf.ElectionTimeout = n.cfg.RaftTimeout
	conf.LeaderLeaseTimeout = n.cfg.RaftTimeout
	conf.CommitTimeout = min(commitTimeout, n.cfg.RaftTimeout/2)
	conf.MaxAppendEntries = n.cfg.bufferedEntries(maxAppendEntries)
	conf.ShutdownOnRemove = false
	conf.SnapshotThreshold = math.MaxUint64 // the snapshotter decides when to take snapshots
	conf.NoLegacyTelemetry = true
	conf.Logger = logger
	transport := raftnet.New(n.network, n.store, n.raft.Load, n.cfg.RaftTimeout, logger)
	transport.LimitAppends(conf.MaxAppendEntries * maxEntry)
	transport.Trusted = func() bool { return n.trustGainedIn() != 0 || !restarted && transport.TrustLostIn() == 0 }
	transport.PeerTrusted = isTrusted
	transport.MayCampaignUntrusted = (&untrustedCampaign{node: &n.viewLayer}).allowed
	transport.Chosen = n.preference.noteChosen
	defer func() {
		// Close the transport unless Raft has started. This is deferred because a failed write can make NewRaft exit
		// this goroutine; see storage.Store.RaftStable.
		if n.transport == nil {
			transport.Close()
		}
	}()
	machine := replica{n.machine, n}
	snapshots := sentSnapshots{n.store.Snapshots, &n.snapshots}
	log := transport.Log()
	if hook := n.cfg.hooks.log; hook != nil {
		log = hook(log)
	}
	r, err := raft.NewRaft(conf, machine, log, n.store.RaftStable(), snapshots, transport)
	if err != nil {
		return fmt.Errorf("--data-dir: %s: %w", n.cfg.DataDir, err)
	}
	n.transport = transport
	n.raft.Store(r)
	return nil
}

// applied runs on Raft's goroutine after each entry, on every node.
func (n *Node) applied(o fsm.Outcome, size int) {
	if hook := n.cfg.hooks.applied; hook != nil {
		hook(n.machine.Info())
	}
	at := n.digest()
	n.divergence.digests.add(at)
	n.freshness.settle()
	n.waits.settle(o.Settled, n.established())
	n.stateChanged.Notify()
	n.snapshots.applied(o, size)
	n.snapshots.countSegments(at.index)
}

// restored runs after a snapshot has replaced the state.
func (n *Node) restored() {
	if hook := n.cfg.hooks.applied; hook != nil {
		hook(n.machine.Info())
	}
	// Ignore the error, because a failed write to the store stops the node, which then sends no responses.
	_ = n.store.SnapshotLoaded()
	n.divergence.digests.reset(n.digest())
	n.freshness.settle()
	if meta, err := n.store.Snapshots.Newest(); err == nil && meta != nil {
		n.membership.commit(meta.Configuration, meta.ConfigurationIndex)
		n.snapshots.lastSize.Store(meta.Size)
	}
	n.stateChanged.Notify()
	n.waits.resync(n.machine)
}

// markBootstrapped records that a node which joined has received its first entries.
func (n *Node) markBootstrapped(r *raft.Raft) {
	if id := n.store.Identity(); !id.Bootstrapped && r.AppliedIndex() > 0 {
		id.Bootstrapped = true
		if err := n.store.SaveIdentity(id); err != nil {
			n.fail(err)
		}
	}
}

// replica adds raft.ConfigurationStore to the state machine. That interface is the only way to learn
// the index of a committed configuration.
type replica struct {
	*fsm.Machine
	node *Node
}

func (r replica) StoreConfiguration(index uint64, c raft.Configuration) {
	r.node.membership.commit(c, index)
}
