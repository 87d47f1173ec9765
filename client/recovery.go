package client

import (
	"context"

	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/lease"
)

const recoveryPath = "/v1/cluster/recovery"

// Recovery returns the figures from which an operator chooses the token floor for [Client.FinishRecovery]. It fails
// unless the cluster is paused, as it is after a recovery. It requires the admin permission.
func (c *Client) Recovery(ctx context.Context) (lease.Recovery, error) {
	req := get(recoveryPath)
	req.patience = adminPatience
	recovery, err := send(ctx, c, req, decode[wire.Recovery])
	return lease.Recovery(recovery), err
}

// FinishRecovery prepares a cluster that is paused after a recovery to issue tokens above r.AtLeast. In one step, it:
//
//   - forbids renewing any existing lease
//   - ends all sessions and waiting acquires
//   - moves the sequences that have no explicit start above the new floor
//   - freezes the other sequences, which issue nothing until they are started again
//
// It changes nothing if it has already been done during this pause, with a floor at least as high.
func (c *Client) FinishRecovery(ctx context.Context, r lease.FloorRequest) (lease.Floor, error) {
	return c.FinishRecoveryWithStarts(ctx, lease.FinishRequest{FloorRequest: r})
}

// FinishRecoveryWithStarts is [Client.FinishRecovery], and in the same step sets the lowest value at which each sequence
// in r.Starts can be started.
func (c *Client) FinishRecoveryWithStarts(ctx context.Context, r lease.FinishRequest) (lease.Floor, error) {
	if err := r.Check(); err != nil {
		return lease.Floor{}, err
	}
	return c.postFloor(ctx, recoveryPath, wire.FinishRecovery{AtLeast: r.AtLeast, Force: r.Force, Starts: r.Starts})
}
