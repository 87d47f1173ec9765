package cluster

import (
	"errors"

	"github.com/highwater/highwater/fsm"
	"github.com/highwater/highwater/lease"
)

// mayOmitLockDelay reports whether err calls a resource free, although this node's state has a lock delay for it, or a
// lease that would leave one. A leader that runs v0.15.0 reports no lock delays. This node may also just be behind, so
// the caller must catch up before it uses that state.
func (n *Node) mayOmitLockDelay(resource string, err error) bool {
	free, ok := errors.AsType[*lease.Error](err)
	if !ok || free.Code != lease.CodeNotHeld || free.Reason != "" {
		return false
	}
	own := n.machine.Query(fsm.GetLease{Resource: resource})
	if own.Err != nil {
		return own.Err.Reason == lease.ReasonLockDelay
	}
	return own.Leases[0].LockDelay > 0
}
