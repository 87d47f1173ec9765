package survey

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"

	"github.com/highwater/highwater/cmd/highwater/internal/errtext"
	"github.com/highwater/highwater/httpapi/wire"
)

// judgeUnreachable describes a cluster whose members could not be listed, because of err.
func judgeUnreachable(views []View, err error) Health {
	if !slices.ContainsFunc(views, View.FailedOnCertificate) {
		return Health{State: Unavailable, Causes: []string{errtext.Explain(err)}}
	}
	found := Health{State: Unavailable, TLSFailed: true}
	for _, v := range views {
		if v.Err != nil {
			found.degrade(fmt.Sprintf("%s: %s", v.Destination, v.Err))
		}
	}
	return found
}

// splitBrain detects endpoints that belong to different clusters. It then returns one message for each cluster, which
// says where that cluster responds. Otherwise it returns nil.
func splitBrain(views []View) (causes []string) {
	if clusters := ByCluster(views); len(clusters) > 1 {
		for _, id := range slices.Sorted(maps.Keys(clusters)) {
			causes = append(causes, fmt.Sprintf("split brain: cluster %s is at %s", id, strings.Join(clusters[id], ", ")))
		}
	}
	return causes
}

// unreachableVoters returns a message for each voter that is healthy according to its peers, but whose API this caller
// cannot use.
//
// A failed endpoint is not reported by itself, because it may belong to a removed node. It only makes this function try
// the voters' own addresses. If every endpoint works, those addresses are not tried, because a load balancer may be the
// only way to the voters.
func unreachableVoters(ctx context.Context, nodes Endpoints, seen wire.Cluster, views []View) []string {
	failed := slices.DeleteFunc(slices.Clone(views), func(v View) bool { return v.Err == nil || InUnusableFamily(v, views) })
	if len(failed) == 0 {
		return nil
	}
	causes := make([]string, len(seen.Nodes))
	var tried sync.WaitGroup
	for i, n := range seen.Nodes {
		reached := slices.ContainsFunc(views, func(v View) bool { return v.Cluster != nil && v.Cluster.Node == n.ID })
		if reached || !n.Healthy || n.Role == wire.RoleNonvoter {
			continue
		}
		tried.Go(func() {
			if err := tryVoter(ctx, nodes, n.HTTPAddr, failed); err != nil {
				causes[i] = fmt.Sprintf("%s: its API cannot be used: %v", n.ID, err)
			}
		})
	}
	tried.Wait()
	return slices.DeleteFunc(causes, func(cause string) bool { return cause == "" })
}

// InUnusableFamily reports whether the request of v has failed only because this caller cannot use its IP version. That
// is assumed if the endpoint's name responds over the other IP version, and never over this one, as a dual-stack load
// balancer does for a caller without IPv6.
func InUnusableFamily(v View, views []View) bool {
	responds := func(ipv6 bool) bool {
		return slices.ContainsFunc(views, func(other View) bool {
			return other.Err == nil && other.Endpoint == v.Endpoint && strings.Contains(other.Address, ":") == ipv6
		})
	}
	ipv6 := strings.Contains(v.Address, ":")
	return !v.FailedOnCertificate() && !IsRefusal(v.Err) && !responds(ipv6) && responds(!ipv6)
}

// tryVoter returns why this caller cannot use a voter's API at the address that the voter advertises, or nil. failed
// lists the endpoints whose requests have failed. It must not be empty, because its first endpoint supplies the URL
// scheme.
func tryVoter(ctx context.Context, nodes Endpoints, address string, failed []View) error {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	for _, v := range failed {
		// If this voter's endpoint has failed because of the API key or the certificate, return that error. A request
		// to /readyz would reveal neither problem: it sends no API key, and uses the advertised address instead of the
		// name that clients use.
		if (v.FailedOnCertificate() || IsRefusal(v.Err)) && v.LeadsTo(ctx, address) {
			return v.Err
		}
	}
	scheme, _, _ := strings.Cut(failed[0].Endpoint, "://")
	return probe(ctx, nodes, &url.URL{Scheme: scheme, Host: address, Path: "/readyz"})
}

// probe sends a GET request to u, and fails unless the status is 200. It sends no API key, because the address comes
// from the cluster and not from the user. That is why it avoids package client, which would take a key from the
// environment.
func probe(ctx context.Context, nodes Endpoints, u *url.URL) error {
	config, err := nodes.Config()
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	if err != nil {
		return err
	}
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: config.TLS, DisableKeepAlives: true}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return fmt.Errorf("%s: %w", u, err)
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: HTTP %d", u, response.StatusCode)
	}
	return nil
}
