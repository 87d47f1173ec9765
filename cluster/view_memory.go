package cluster

import (
	"fmt"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/limit"
	"github.com/highwater/highwater/lease"
)

// leastMemory returns the smallest memory limit that a member has last reported, and the members that have that limit.
// least is zero if no member has a limit.
func (n *viewLayer) leastMemory() (least int64, ids []string) {
	add := func(id string, bytes int64) {
		if bytes > 0 && (least == 0 || bytes < least) {
			least, ids = bytes, []string{id}
		} else if bytes > 0 && bytes == least {
			ids = append(ids, id)
		}
	}
	add(n.cfg.NodeID, n.cfg.MemoryLimit)
	for _, m := range n.members().Without(n.cfg.NodeID) {
		status, _, _ := n.peers.Latest(m.ID)
		add(m.ID, status.MemoryLimit)
	}
	slices.Sort(ids)
	return least, ids
}

// whyFull returns a message that the cluster is full, naming the members whose memory limit bounds the state.
func (n *viewLayer) whyFull() string {
	least, ids := n.leastMemory()
	if least == 0 {
		return "the cluster is full"
	}
	return fmt.Sprintf("the cluster is full, and its smallest memory limit is %d MiB, on %s", least>>20, strings.Join(ids, ", "))
}

// explainFull extends a refusal for lack of memory with the smallest memory limit and the members that have it. The
// state machine cannot add them, because it does not know the members' limits.
func (n *viewLayer) explainFull(refusal *lease.Error) *lease.Error {
	if refusal == nil || refusal.Limit != limit.Memory.Label {
		return refusal
	}
	explained := *refusal
	explained.Detail += "; " + n.whyFull()
	return &explained
}
