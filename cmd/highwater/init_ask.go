package main

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/cmd/highwater/internal/setup"
	"github.com/highwater/highwater/httpapi/wire"
)

var errNoCluster = errors.New("the node belongs to no cluster yet")

// askNodes returns each endpoint's view, or why it gave none. It tries the API keys until one is accepted.
func askNodes(ctx context.Context, access setup.Access, endpoints []string) ([]view, error) {
	trusted, err := access.TLS.Load()
	if err != nil {
		return nil, err
	}
	views := make([]view, len(endpoints))
	var asked sync.WaitGroup
	for i, endpoint := range endpoints {
		asked.Go(func() {
			v := &views[i]
			v.Endpoint = endpoint
			for _, key := range access.APIKeys {
				config := client.Config{Endpoints: []string{endpoint}, APIKey: key, TLS: trusted, OneAttempt: true}
				v.Cluster, v.err = askNode(ctx, config)
				if !isRefusal(v.err) {
					break
				}
			}
		})
	}
	asked.Wait()
	return views, ctx.Err()
}

func askNode(ctx context.Context, config client.Config) (*wire.Cluster, error) {
	c, err := client.New(config)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	v, err := c.Cluster(ctx)
	if err != nil {
		return nil, err
	}
	return &v, nil
}

// currentViews returns the most current views of each cluster that has formed.
func currentViews(views []view) (best []wire.Cluster) {
	for _, v := range views {
		outranks := func(other view) bool {
			return other.Cluster != nil && other.Cluster.ClusterID == v.Cluster.ClusterID &&
				rankView(*other.Cluster) > rankView(*v.Cluster)
		}
		if v.Cluster != nil && rankView(*v.Cluster) > viewInitial && !slices.ContainsFunc(views, outranks) {
			best = append(best, *v.Cluster)
		}
	}
	return best
}
