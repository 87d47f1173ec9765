package survey

import (
	"cmp"
	"context"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/lease"
)

// BestView returns the most trustworthy view of the cluster that the endpoints have; see [Rank]. If the best view is
// from a node that is still joining, BestView asks again for a short time, because a load balancer may choose another
// node.
func (e Endpoints) BestView(ctx context.Context, c *client.Client) (wire.Cluster, error) {
	const patience, pause = 2 * time.Second, 100 * time.Millisecond
	seen, err := c.Cluster(ctx)
	if err != nil || Rank(seen) == RankCurrent {
		return seen, err
	}
	all := e.Destinations(ctx)
	for end := time.Now().Add(patience); ctx.Err() == nil; time.Sleep(pause) {
		for _, d := range all {
			if Rank(seen) == RankCurrent {
				break
			}
			bounded, cancel := context.WithTimeout(ctx, Timeout)
			if v := e.Ask(bounded, d); v.Cluster != nil && Rank(*v.Cluster) > Rank(seen) {
				seen = *v.Cluster
			}
			cancel()
		}
		if rank := Rank(seen); rank != RankEmpty && rank != RankJoining {
			return seen, nil
		}
		if time.Now().After(end) {
			break
		}
	}
	return seen, cmp.Or[error](ctx.Err(), &lease.Error{
		Code: lease.CodeNoLeader, Detail: "no endpoint knows the current members",
		Procedure: "add a member to --endpoints, or wait until the node has joined",
	})
}
