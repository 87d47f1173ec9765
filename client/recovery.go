package client

import (
	"context"

	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/lease"
)

const recoveryPath = "/v1/cluster/recovery"

// Recovery returns the figures that an operator needs to call [Client.FinishRecovery] on a paused cluster. A cluster
// that is not paused refuses. It requires the admin permission.
func (c *Client) Recovery(ctx context.Context) (lease.Recovery, error) {
	req := get(recoveryPath)
	req.patience = adminPatience
	recovery, err := send(ctx, c, req, decode[wire.Recovery])
	return lease.Recovery(recovery), err
}

// FinishRecovery makes a paused cluster continue above r.AtLeast. In one step, it forbids renewing any lease, ends all
// sessions and waits, moves the sequences without an explicit start above the floor, and freezes the others. It changes
// nothing if it has already been done during this pause, with a floor at least as high.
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
