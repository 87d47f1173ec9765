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

// confirm waits until a quorum of the voters, counting this node, agrees with this node's digest at index or later.
// confirmed is false if the proposer stops first. If askTrust is set, trusted reports whether such a quorum is also
// trusted; see lead_floor.go.
func (p *proposer) confirm(index uint64, askTrust bool) (confirmed, trusted bool) {
	n := p.node
	if voters := n.members().Voters(); len(voters) > 1 {
		// Followers learn of a commit with the next entry, and only then apply it. So commit an entry without effect,
		// instead of waiting for commitTimeout.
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

// silentVoterWait is how long a leader whose digest is confirmed still waits to learn whether voters that seem to be
// down are trusted. A voter that responds to polls may be far away, so the leader waits up to the Raft timeout for it.
const silentVoterWait = DefaultRaftTimeout

// poll is one attempt of confirm, which ends after pollTimeout.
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
		// The digest is confirmed, so limit the wait. The remaining voters matter only if they are trusted, which
		// avoids a floor advance and its delay of grants.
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
	trusted bool // whether the member's status shows it as trusted
}

// collectAgreement queries members until ctx is done. The returned channel gets one value for each member that has the
// same digest as this node at index or later. Unless needStatus is set, an agreement that the background comparison of
// digests has found counts too, so that no new connection is needed.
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

// noMajority returns the error with which a leader refuses requests if no quorum has confirmed its digest for a whole
// poll, and a voter's digest differs. Otherwise it returns nil.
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
