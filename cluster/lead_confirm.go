package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/cluster/internal/task"
	"github.com/highwater/highwater/internal/quorum"
	"github.com/highwater/highwater/lease"
)

// confirm waits until a quorum of the voters, counting this node, has the same state as this node at index or later, as
// their digests show. confirmed is false if this node stops leading first.
//
// If askTrust is set, trusted reports whether every node of that quorum is also sure to have all entries and votes that
// it ever stored. Otherwise a node may have been restored from an earlier copy, so the leader must advance the token
// floor; see lead_floor.go.
func (p *proposer) confirm(index uint64, askTrust bool) (confirmed, trusted bool) {
	n := p.node
	if voters := n.members().Voters(); len(voters) > 1 {
		// The followers must apply the entry at index before they can report its digest, and they learn of its commit
		// only with the next entry. So commit an entry without effect, instead of waiting for commitTimeout.
		if applied, err := p.commitLead(); err != nil || applied.Term != p.term {
			return false, false
		}
	}
	defer p.watchStall()()
	for p.ctx.Err() == nil {
		if confirmed, trusted = p.poll(n.members().Voters(), index, askTrust); confirmed {
			p.confirmedAt = index
			p.unconfirmed.Store(false)
			return true, trusted
		}
		p.unconfirmed.Store(true)
		if e := p.noMajority(); e != nil {
			p.queue.refuse(e)
		}
	}
	return false, false
}

// silentVoterWait is how long a new leader waits for voters that seem to be down, once a quorum has confirmed its
// state. Their responses could show that no node was restored from an earlier copy, so that the leader need not advance
// the token floor. A voter that responds to polls gets up to the Raft timeout instead, because it may be far away.
const silentVoterWait = DefaultRaftTimeout

// poll queries the voters for up to pollTimeout, to find a quorum that has this node's digest at index or later.
// confirmed reports whether it found one. If askTrust is set, trusted reports whether the nodes of such a quorum are
// also sure to have everything that they ever stored.
func (p *proposer) poll(voters member.List, index uint64, askTrust bool) (confirmed, trusted bool) {
	n := p.node
	ctx, cancel := context.WithTimeout(p.ctx, n.pollTimeout())
	defer cancel()
	pending, needed := voters.Without(n.cfg.NodeID), quorum.Of(len(voters))
	responses := n.collectAgreement(ctx, pending, index, askTrust)
	agreed, trustedVoters := len(voters)-len(pending), 0
	if n.trustGainedIn() != 0 {
		trustedVoters = agreed
	}
	responds := func(m member.Member) bool {
		_, ok := n.peers.Recent(m)
		return ok
	}
	var giveUp, checkSilence <-chan time.Time
	for agreed < needed || askTrust && trustedVoters < needed && trustedVoters+len(pending) >= needed {
		// A quorum agrees with this node's state, but too few of its nodes are sure to have everything that they ever
		// stored. Wait only a limited time for the other voters. Their responses could complete a quorum of nodes that
		// are sure, which would merely save advancing the floor and the pause in grants that follows.
		if agreed >= needed && giveUp == nil {
			giveUp, checkSilence = time.After(n.cfg.RaftTimeout), time.Tick(silentVoterWait)
		}
		select {
		case a := <-responses:
			agreed, pending = agreed+1, pending.Without(a.node)
			if a.trusted {
				trustedVoters++
			}
		case <-checkSilence:
			if !slices.ContainsFunc(pending, responds) {
				return true, false
			}
		case <-giveUp:
			return true, false
		case <-ctx.Done():
			return agreed >= needed, false
		}
	}
	return true, trustedVoters >= needed
}

// agreement says that a member has reported the same digest as this node has.
type agreement struct {
	node    string
	trusted bool // the member is sure to have every entry and vote that it ever stored
}

// collectAgreement queries members until ctx is done. The returned channel gets one value for each member whose state
// matches this node's at index or later, as their digests show. Unless needStatus is set, a member is not queried if
// the periodic comparison of digests (n.divergence) has already found a match. That saves a connection, but leaves
// agreement.trusted false.
func (n *leadLayer) collectAgreement(ctx context.Context, members member.List, index uint64, needStatus bool) <-chan agreement {
	agreed := make(chan agreement, len(members))
	for _, m := range members {
		n.spawn(func() {
			for backoff := time.Millisecond / 4; ; backoff = min(2*backoff, maxBackoff) {
				if !needStatus && n.divergence.agreedAt(m) >= index {
					agreed <- agreement{node: m.ID}
					return
				}
				s, err := n.network.StatusOf(ctx, m.ServerID(), m.ClusterAddr)
				if err == nil && s.ForeignCluster == "" && s.AppliedIndex >= index &&
					n.divergence.digests.compare(digestAt{s.AppliedIndex, s.Digest}) == verdictAgrees {
					agreed <- agreement{m.ID, isTrusted(s)}
					return
				}
				if !task.Sleep(ctx, backoff) {
					return
				}
			}
		})
	}
	return agreed
}

// noMajority returns the error with which a leader refuses requests while its state may be wrong: a voter's digest
// differs from its own, and an attempt to have a quorum confirm its digest has timed out. Otherwise it returns nil.
func (p *proposer) noMajority() *lease.Error {
	differing := p.node.divergence.dissenters.Load()
	if !p.unconfirmed.Load() || len(differing) == 0 {
		return nil
	}
	e := unavailable(fmt.Sprintf("no majority confirms the state of the leader, %s, which differs from that of %s",
		p.node.cfg.NodeID, strings.Join(differing, ", ")))
	e.Procedure = "start the missing nodes; " + seeDivergence
	return e
}
