package load

import (
	"context"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/lease"
)

// FillHistory ends as many leases as a cluster remembers. Until then, a node's memory grows as if it had a leak.
func FillHistory(ctx context.Context, endpoints []string) error {
	const workers = 256
	c, err := client.New(client.Config{Endpoints: endpoints})
	if err != nil {
		return err
	}
	defer c.Close()
	group, ctx := errgroup.WithContext(ctx)
	for range workers {
		request := lease.AcquireRequest{Resource: newName(), Holder: "history"}
		group.Go(func() error {
			for range lease.MaxHistory / workers {
				granted, err := c.Acquire(ctx, request)
				if err == nil {
					err = c.Release(ctx, lease.ReleaseRequest{Resource: granted.Resource, Token: granted.Token})
				}
				if err != nil {
					return fmt.Errorf("fill the history: %w", err)
				}
			}
			return nil
		})
	}
	return group.Wait()
}
