package cluster

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/cluster/internal/peer"
	"github.com/highwater/highwater/cluster/internal/task"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/quorum"
	"github.com/highwater/highwater/lease"
)

const (
	// compareInterval is how often the digests from the latest polls and probes are compared.
	compareInterval = peer.PollInterval / 4

	seeDivergence = "see Diverged state in docs/incidents.md"
	// lastTokenIs introduces the node's last token in every reason for a quarantine, because a recovery must continue
	// above that token.
	lastTokenIs = "; its last token is "
)

// safetyLayer is the part of a node that can make it refuse requests. It watches for a diverged state, disk problems
// and a split brain, and records the sequences that are refused during a pause.
type safetyLayer struct {
	viewLayer
	divergence divergence
	disk       diskMonitor
	splitBrain splitBrain
	refused    refusedSequences
}

// divergence detects that this node's state differs from that of the other voters. It compares their digests (hashes of
// the state) and histories (summaries of the committed log) with its own. Each node judges only itself: if a majority
// contradicts it, it is quarantined, and refuses all requests. See also lead_confirm.go, for the leader.
type divergence struct {
	node    *viewLayer
	digests digestLog

	quarantined atomic.Pointer[lease.Error] // the error for every request; nil unless this node has diverged
	dissenters  task.Value[[]string]        // the voters whose digests differ from this node's, sorted
	comparisons task.Value[map[raft.ServerID]comparison]
	// probed maps each node's server ID to the last probedDigest that it sent on the connection for forwarded requests.
	// That connection stays open, so those digests still arrive when polls, which dial, fail.
	probed sync.Map
	// doubtedAt is the latest index at which this node's state came into question: a voter's digest began to differ, or
	// no majority agreed in time. A leader serves only once a quorum has confirmed its digest at that index or later.
	doubtedAt atomic.Uint64
}

// comparison is the state of the comparison of this node's digests with those of one voter.
type comparison struct {
	run     string   // the run ID of the voter's process; its next process may have other data
	pending digestAt // a digest whose entry this node has not applied yet; zero if there is none
	agrees  uint64   // the last index at which the voter agreed
	differs uint64   // the index at which the voter began to differ, or 0 if it agrees
}

// probedDigest is a node's digest, and the time at which it was received. Followers and the leader exchange digests in
// probes, the periodic messages that ask how current the leader's state is.
type probedDigest struct {
	digestAt
	received time.Time
}

// run compares digests until the node stops or is quarantined.
func (d *divergence) run() {
	n := d.node
	var awaited probedDigest // an earlier digest of this node, with which a majority has yet to agree
	for n.sleep(compareInterval) {
		voters := n.members().Voters()
		if asked := time.Now(); d.judge(voters, asked.Add(-peer.RecentContact)) != "" {
			// A majority seems to contradict this node. Before the quarantine, query the voters again, and count only
			// fresh responses. A voter's last status may no longer hold, because it may have been restored from a copy
			// since.
			n.survey(voters)
			if reason := d.judge(voters, asked); reason != "" {
				d.quarantine(reason)
				return
			}
		}
		if n.up.established() && !d.majorityAgrees(voters, awaited.index) {
			if time.Since(awaited.received) < n.stallTimeout() {
				continue
			}
			d.doubt(awaited.index)
		}
		awaited = probedDigest{n.digest(), time.Now()}
	}
}

// judge compares this node's state and log with what the voters last reported. If a majority contradicts this node, it
// returns the reason to quarantine it, and otherwise "".
//
// A voter's log counts only if the voter responded to a query at or after since. A voter that is down must not count,
// because it may return on another copy of its disk.
func (d *divergence) judge(voters member.List, since time.Time) (reason string) {
	n := d.node
	var dissenters []string
	var index uint64
	var branched bool
	d.compare(voters)
	for _, m := range voters.Sorted() {
		s, recent := n.peers.Since(m, since)
		if recent && n.store.History().Contradicts(s.History...) {
			dissenters, branched = append(dissenters, m.ID), true
			n.network.Disconnect(s.ServerID)
		} else if at := d.comparison(m).differs; at != 0 {
			dissenters, index = append(dissenters, m.ID), max(index, at)
		}
	}
	d.dissenters.Store(dissenters)
	names := strings.Join(dissenters, ", ")
	if d.doubt(index) {
		n.logger.Error("another node's state differs from this one's", "nodes", names, "index", index, "hint", seeDivergence)
	}
	switch {
	case len(dissenters) < quorum.Of(len(voters)):
		return ""
	case branched:
		return names + " continue without entries that it knows to be committed: their storage was restored from earlier copies"
	}
	return fmt.Sprintf("its state at entry %d differs from that of %s", index, names)
}

// withLastToken appends the last token that this node knows of to the reason for its quarantine. It replays the stored
// log to find that token, because a restarted node applies no entries until it has had a leader.
func (d *divergence) withLastToken(reason string) string {
	if strings.Contains(reason, lastTokenIs) {
		return reason
	}
	stored := offlineMachine()
	if _, err := d.node.store.Replay(stored); err != nil && d.node.age() == unknownAge {
		return fmt.Sprintf("%s; its last token cannot be read: %v", reason, err)
	}
	return fmt.Sprintf("%s%s%d", reason, lastTokenIs, max(stored.Info().LastToken, d.node.machine.Info().LastToken))
}

// doubt records that this node's state at index may be wrong. If the node leads, it stops serving until a quorum has
// confirmed its digest at index or later. doubt returns false if that index, or a later one, was already recorded.
func (d *divergence) doubt(index uint64) bool {
	if index <= d.doubtedAt.Load() {
		return false
	}
	d.doubtedAt.Store(index)
	d.node.up.doubted()
	return true
}

func (d *divergence) majorityAgrees(voters member.List, index uint64) bool {
	agree := 0
	for _, m := range voters {
		if m.ID == d.node.cfg.NodeID || d.agreedAt(m) >= index {
			agree++
		}
	}
	return agree >= quorum.Of(len(voters))
}

// agreedAt returns the last index at which a voter's digest was found to agree, or 0.
func (d *divergence) agreedAt(m member.Member) uint64 { return d.comparison(m).agrees }

func (d *divergence) comparison(m member.Member) comparison {
	return d.comparisons.Load()[m.ServerID()]
}

// recordProbe notes another node's digest.
func (d *divergence) recordProbe(from raft.ServerID, digest digestAt) {
	d.probed.Store(from, probedDigest{digest, time.Now()})
}

// reported returns the latest digest that a voter has sent, or zero if the voter is silent, quarantined or restarting.
func (d *divergence) reported(m member.Member) (latest digestAt) {
	if status, ok := d.node.peers.Recent(m); ok {
		latest = digestAt{status.AppliedIndex, status.Digest}
	}
	if v, ok := d.probed.Load(m.ServerID()); ok {
		if p := v.(probedDigest); time.Since(p.received) > peer.PollInterval {
			d.probed.CompareAndDelete(m.ServerID(), v)
		} else if p.index > latest.index {
			latest = p.digestAt
		}
	}
	return latest
}

// compare compares each voter's latest digest with this node's, and stores the results in d.comparisons. The result for
// a voter that reports no digest is cleared, so that an outdated result never counts toward a majority.
func (d *divergence) compare(voters member.List) {
	comparisons := make(map[raft.ServerID]comparison, len(voters))
	for _, m := range voters.Without(d.node.cfg.NodeID) {
		w := d.comparison(m)
		if s, _, _ := d.node.peers.Latest(m.ID); s.Run != w.run {
			w = comparison{run: s.Run}
			d.probed.Delete(m.ServerID())
		}
		reported := d.reported(m)
		if reported.index == 0 {
			comparisons[m.ServerID()] = comparison{run: w.run}
			continue
		}
		// A voter's digest can be compared only once this node has reached its index. Until then, keep it instead of
		// taking the voter's latest digest. Otherwise, a node that always lags behind the voter would never compare
		// any.
		if w.pending.index == 0 {
			w.pending = reported
		}
		verdict := d.digests.compare(w.pending)
		if verdict == verdictAgrees {
			w.agrees, w.differs = w.pending.index, 0
		} else if verdict == verdictDiffers && w.differs == 0 {
			w.differs = w.pending.index
		}
		if verdict != verdictAhead {
			w.pending = digestAt{}
		}
		comparisons[m.ServerID()] = w
	}
	d.comparisons.Store(comparisons)
}

// quarantine stops all work and Raft, whose log may be as wrong as the state, and keeps the node out after a restart.
// The process keeps running, so that its status and metrics can say why.
func (d *divergence) quarantine(reason string) {
	n := d.node
	// Add this node's last token to the reason, because a recovery must continue above it. The node issues no higher
	// token afterwards: if it leads, it stopped granting as soon as another voter's digest differed.
	reason = d.withLastToken(reason)
	d.refuseRequests(reason)
	n.cancel()
	d.dissenters.Store(nil)
	n.leader.forget()
	n.stateChanged.Notify() // ends event streams
	down := n.raft.Load().Shutdown()
	_ = n.store.SaveDiverged(reason) // the store itself reports a failed write, as a fatal error
	_ = down.Error()
}

// refuseRequests makes every request fail with the reason for the quarantine.
func (d *divergence) refuseRequests(reason string) {
	e := unavailable(fmt.Sprintf("node %s has diverged: %s", d.node.cfg.NodeID, reason))
	e.Procedure = "keep its data; " + seeDivergence
	d.quarantined.Store(e)
	d.node.logError("refusing all requests until this node is replaced", d.err())
}

// err returns why this node is quarantined, or nil.
func (d *divergence) err() error {
	if e := d.quarantined.Load(); e != nil {
		return hint.With(errors.New(e.Detail), "%s", e.Procedure)
	}
	return nil
}
