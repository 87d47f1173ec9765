package setup

import (
	"context"
	"crypto/tls"
	"slices"
	"sync"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/cmd/highwater/internal/certs"
	"github.com/highwater/highwater/cmd/highwater/internal/survey"
	"github.com/highwater/highwater/httpapi/wire"
)

// LoadTLS returns the configuration with which to connect to the nodes.
func (a Access) LoadTLS() (*tls.Config, error) {
	config, err := a.TLS.Load()
	if err != nil {
		return nil, err
	}
	// Ignore an unreadable CA bundle from the environment. Only a connection that needs one of its CAs will fail.
	fromShell, _ := certs.Read(a.shellCA)
	for _, ca := range append(fromShell, a.extraCAs...) {
		config.RootCAs.AddCert(ca)
	}
	return config, nil
}

// AskNodes returns each endpoint's view of the cluster, or the error of its request. It tries the API keys until one
// is accepted.
func AskNodes(ctx context.Context, access Access, endpoints []string) ([]survey.View, error) {
	trusted, err := access.LoadTLS()
	if err != nil {
		return nil, err
	}
	views := make([]survey.View, len(endpoints))
	var asked sync.WaitGroup
	for i, endpoint := range endpoints {
		asked.Go(func() {
			for _, key := range access.APIKeys {
				views[i] = askNode(ctx, endpoint, client.Config{APIKey: key, TLS: trusted, OneAttempt: true})
				if !survey.IsRefusal(views[i].Err) {
					break
				}
			}
		})
	}
	asked.Wait()
	return views, ctx.Err()
}

func askNode(ctx context.Context, endpoint string, config client.Config) survey.View {
	ctx, cancel := context.WithTimeout(ctx, survey.Timeout)
	defer cancel()
	nodes := survey.Endpoints{Config: func() (client.Config, error) { return config, nil }}
	return nodes.Ask(ctx, survey.Destination{Endpoint: endpoint})
}

// currentViews returns, for each cluster that has formed, the views whose member list is the most trustworthy according
// to [survey.Rank].
func currentViews(views []survey.View) (best []wire.Cluster) {
	for _, v := range views {
		outranks := func(other survey.View) bool {
			return other.Cluster != nil && other.Cluster.ClusterID == v.Cluster.ClusterID &&
				survey.Rank(*other.Cluster) > survey.Rank(*v.Cluster)
		}
		if v.Cluster != nil && survey.Rank(*v.Cluster) > survey.RankInitial && !slices.ContainsFunc(views, outranks) {
			best = append(best, *v.Cluster)
		}
	}
	return best
}
