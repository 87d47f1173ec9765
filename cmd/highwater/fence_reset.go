package main

import (
	"context"
	"net/url"
	"strings"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/cmd/highwater/internal/guards"
	"github.com/highwater/highwater/lease"
)

type fenceReset struct {
	targetCommand
	endpointFlags
	FromAuthority bool   `required:"" help:"Lower to the cluster's last token + 1."`
	Resource      string `env:"-" placeholder:"NAME" help:"Lower only this mark. Default: all, and the minimum mark."`
	Yes           bool   `help:"Lower the marks. Without it, only show what would change."`
}

// Help is shown by kong.
func (*fenceReset) Help() string {
	return `Repairs marks that came from another cluster or from a mistake. Name the cluster that all
writers use: resetting against any other lets late writes through.

  highwater fence reset postgres://admin@db/shop --from-authority --endpoints https://hw:8400`
}

// Validate is called by kong.
func (r *fenceReset) Validate() error { return checkName("--resource", r.Resource) }

// Run lowers the marks that the cluster has never issued, or shows them.
func (r *fenceReset) Run(ctx context.Context, out *streams) error {
	if !r.FromAuthority {
		return lease.BadRequest("--from-authority", "is required")
	}
	c, err := r.client()
	if err != nil {
		return err
	}
	reset, err := r.Target.PlanReset(ctx, r.Resource, describeCluster(ctx, c, r.Endpoints), lastToken(c))
	if err == nil && r.Yes {
		reset, err = r.Target.Reset(ctx, reset, lastToken(c))
	}
	if err != nil {
		return flagOf(err)
	}
	return out.print(reset, reset.Print)
}

func lastToken(c *client.Client) guards.LastToken {
	return func(ctx context.Context) (lease.Token, error) {
		now, err := c.Floor(ctx) // this read is linearizable, whichever node receives it
		return now.LastToken, err
	}
}

// describeCluster names a cluster by its endpoints and, if the API key may read the cluster's ID, by that ID.
func describeCluster(ctx context.Context, c *client.Client, endpoints []string) string {
	var shown []string
	for _, endpoint := range endpoints {
		if u, err := url.Parse(endpoint); err == nil {
			endpoint = u.Redacted()
		}
		shown = append(shown, endpoint)
	}
	name := "the cluster"
	if cluster, err := c.Cluster(ctx); err == nil && cluster.ClusterID != "" {
		name = "cluster " + cluster.ClusterID
	}
	return name + " at " + strings.Join(shown, ",")
}
