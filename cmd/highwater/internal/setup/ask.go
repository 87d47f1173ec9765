package setup

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net/http/httptrace"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/cmd/highwater/internal/certs"
	"github.com/highwater/highwater/cmd/highwater/internal/survey"
	"github.com/highwater/highwater/httpapi/wire"
)

// AskNodes returns each endpoint's view, or why it gave none. It tries the API keys until one is accepted.
func AskNodes(ctx context.Context, access Access, endpoints []string) ([]survey.View, error) {
	trusted, err := access.TLS.Load()
	if err != nil {
		return nil, err
	}
	further, _ := certs.Read(access.shellCA) // a server that needed it is reported below
	for _, ca := range further {
		trusted.RootCAs.AddCert(ca)
	}
	views := make([]survey.View, len(endpoints))
	var asked sync.WaitGroup
	for i, endpoint := range endpoints {
		asked.Go(func() {
			v := &views[i]
			v.Endpoint = endpoint
			var served atomic.Pointer[x509.Certificate] // a dial can outlast its request
			ctx := httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{TLSHandshakeDone: func(s tls.ConnectionState, err error) {
				if err == nil {
					served.Store(s.PeerCertificates[0])
				}
			}})
			for _, key := range access.APIKeys {
				config := client.Config{Endpoints: []string{endpoint}, APIKey: key, TLS: trusted, OneAttempt: true}
				v.Cluster, v.Err = askNode(ctx, config)
				if !survey.IsRefusal(v.Err) {
					break
				}
			}
			v.Certificate = served.Load()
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
	ctx, cancel := context.WithTimeout(ctx, survey.Timeout)
	defer cancel()
	v, err := c.Cluster(ctx)
	if err != nil {
		return nil, err
	}
	return &v, nil
}

// currentViews returns the most current views of each cluster that has formed.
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
