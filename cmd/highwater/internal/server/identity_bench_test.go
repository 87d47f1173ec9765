package server

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/cluster"
	"github.com/highwater/highwater/cmd/highwater/internal/oidc"
	"github.com/highwater/highwater/httpapi/auth"
	"github.com/highwater/highwater/internal/oidctest"
	"github.com/highwater/highwater/internal/version"
	"github.com/highwater/highwater/lease"
)

// BenchmarkTokenCost compares the throughput of three nodes for a client with an API key, and for one with a
// token like those of Kubernetes. Each iteration runs both twice, in the order ABBA, so that drift affects them alike.
func BenchmarkTokenCost(b *testing.B) {
	const workerSubject = "system:serviceaccount:billing:worker"
	issuer, keys := oidctest.Start(b), filepath.Join(b.TempDir(), "keys")
	issuer.Key = oidctest.NewRSAKey(2048)
	issuer.Publish(issuer.Key.JWK())
	object := func(name string) oidctest.Fields {
		return oidctest.Fields{"name": name, "uid": rand.Text() + "-012345678"}
	}
	token := issuer.Token(workerSubject, oidctest.Fields{"kubernetes.io": oidctest.Fields{
		"namespace": "billing", "serviceaccount": object("worker"), "pod": object("worker-5d8f7c9b6d-x2k4q"),
		"node": object("ip-10-0-12-34.eu-west-1.compute.internal"),
	}})
	static, apiKey := newKey(b, "with-a-key")
	identity := fmt.Sprintf(`{"name":"with-token","issuer":%q,"subject":%q,"audience":"highwater","rights":["lease:*"]}`,
		issuer.URL, workerSubject)
	must(b, os.WriteFile(keys, []byte(static+identity), 0o600))
	endpoints, tokenFile := startInProcess(b, keys, issuer.CAFile), oidctest.Project(b, b.TempDir(), token)

	for _, mode := range []string{"default", "unbatched"} {
		b.Run(mode, func(b *testing.B) {
			var clients [2]*client.Client
			for i, config := range []client.Config{{APIKey: apiKey}, {APIKeyFile: tokenFile}} {
				config.Endpoints, config.DisableBatching = endpoints, mode == "unbatched"
				c, err := client.New(config)
				must(b, err)
				defer c.Close()
				clients[i] = c
				cycleRate(b, c) // opens the connections, and waits for a leader
			}
			var keyRates, tokenRates, squares float64
			var costs []float64
			for b.Loop() {
				withKey := cycleRate(b, clients[0])
				withToken := cycleRate(b, clients[1]) + cycleRate(b, clients[1])
				withKey += cycleRate(b, clients[0])
				keyRates, tokenRates, costs = keyRates+withKey, tokenRates+withToken, append(costs, 1-withToken/withKey)
			}
			count, cost := float64(len(costs)), 1-tokenRates/keyRates
			for _, one := range costs {
				squares += (one - cost) * (one - cost)
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(keyRates/count/2, "key-cycles/s")
			b.ReportMetric(tokenRates/count/2, "token-cycles/s")
			b.ReportMetric(100*cost, "%-cost")
			b.ReportMetric(100*math.Sqrt(squares)/count, "%-stderr")
			b.ReportMetric(float64(len(token)), "token-bytes")
		})
	}
}

// startInProcess starts three nodes, and returns their URLs.
func startInProcess(b *testing.B, authFile, issuerCA string) (endpoints []string) {
	listen := func() net.Listener {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		must(b, err)
		return l
	}
	peers := []net.Listener{listen(), listen(), listen()}
	members := fmt.Sprintf("n1=%s,n2=%s,n3=%s", peers[0].Addr(), peers[1].Addr(), peers[2].Addr())
	for i, l := range peers {
		keys, err := auth.Open(authFile)
		must(b, err)
		api := listen()
		node, err := startNode(b.Context(), cluster.Config{
			NodeID: fmt.Sprint("n", i+1), DataDir: b.TempDir(), InitialCluster: members,
			ClusterListener: l, ClusterAdvertise: l.Addr().String(), HTTPAdvertise: api.Addr().String(),
			LogStore: cluster.LogStoreWAL, RaftTimeout: time.Second, LeaderWait: 5 * time.Second,
			Version: version.Number, Now: time.Now, Logger: hclog.NewNullLogger(),
		}, apiConfig{Listener: api, Keys: keys, Issuers: &oidc.Fetcher{CAFile: issuerCA}, Metrics: newRegistry(nil)})
		must(b, err)
		b.Cleanup(func() { node.stop(false) })
		endpoints = append(endpoints, "http://"+api.Addr().String())
	}
	return endpoints
}

// cycleRate acquires and releases leases from 64 goroutines for 50 ms, and returns the cycles per second.
func cycleRate(b *testing.B, c *client.Client) float64 {
	cycle := func(ctx context.Context, resource string) error {
		held, err := c.Acquire(ctx, lease.AcquireRequest{Resource: resource, Holder: "bench", TTL: time.Minute})
		if err == nil {
			err = c.Release(ctx, lease.ReleaseRequest{Resource: resource, Token: held.Token})
		}
		return err
	}
	var cycles atomic.Int64
	var workers sync.WaitGroup
	began, errs := time.Now(), make([]error, 64)
	for i := range errs {
		workers.Go(func() {
			for resource := fmt.Sprint("bench/", i); errs[i] == nil && time.Since(began) < 50*time.Millisecond; cycles.Add(1) {
				errs[i] = cycle(b.Context(), resource)
			}
		})
	}
	workers.Wait()
	must(b, errors.Join(errs...))
	return float64(cycles.Load()) / time.Since(began).Seconds()
}
