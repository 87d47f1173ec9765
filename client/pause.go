package client

import (
	"context"

	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/lease"
)

// Pause returns the sequences that applications have tried to use or start while the cluster has been paused, as it is
// after a recovery. It does not pause anything. It requires the admin permission, but no leader.
func (c *Client) Pause(ctx context.Context) (lease.Pause, error) {
	pause, err := send(ctx, c, get("/v1/node/pause"), decode[wire.Pause])
	return pause.ToPause(), err
}
