package client

import (
	"context"

	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/lease"
)

// Pause returns the sequences that applications have asked for while the cluster has been paused. It requires the admin
// permission, but no leader.
func (c *Client) Pause(ctx context.Context) (lease.Pause, error) {
	pause, err := send(ctx, c, get("/v1/node/pause"), decode[wire.Pause])
	return pause.ToPause(), err
}
