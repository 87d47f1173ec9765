package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"

	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/tlserror"
)

// failedOnCertificate reports whether either side rejected a certificate.
func (v view) failedOnCertificate() bool {
	return tlserror.RejectedCertificate(v.err) != nil
}

// judgeUnreachable describes a cluster whose members could not be listed, because of err.
func judgeUnreachable(views []view, err error) clusterHealth {
	if !slices.ContainsFunc(views, view.failedOnCertificate) {
		return clusterHealth{State: stateUnavailable, Causes: []string{explain(err)}}
	}
	found := clusterHealth{State: stateUnavailable, tlsFailed: true}
	for _, v := range views {
		if v.err != nil {
			found.degrade(fmt.Sprintf("%s: %s", v.destination, v.Error))
		}
	}
	return found
}

// splitBrain returns a cause for each cluster, if the endpoints belong to several.
func splitBrain(views []view) (causes []string) {
	if clusters := endpointsByCluster(views); len(clusters) > 1 {
		for _, id := range slices.Sorted(maps.Keys(clusters)) {
			causes = append(causes, fmt.Sprintf("split brain: cluster %s is at %s", id, strings.Join(clusters[id], ", ")))
		}
	}
	return causes
}

// unreachableVoters returns a cause for each voter that is healthy to its peers, but whose API this caller cannot use.
// A failed endpoint alone is no cause, because its machine may have been removed. Without one, no voter is tried, because
// a load balancer may be the only way to them.
func (f endpointFlags) unreachableVoters(ctx context.Context, seen wire.Cluster, views []view) []string {
	failed := slices.DeleteFunc(slices.Clone(views), func(v view) bool { return v.err == nil || v.inUnusableFamily(views) })
	if len(failed) == 0 {
		return nil
	}
	causes := make([]string, len(seen.Nodes))
	var tried sync.WaitGroup
	for i, n := range seen.Nodes {
		reached := slices.ContainsFunc(views, func(v view) bool { return v.Cluster != nil && v.Cluster.Node == n.ID })
		if reached || !n.Healthy || n.Role == wire.RoleNonvoter {
			continue
		}
		tried.Go(func() {
			if err := f.tryVoter(ctx, n.HTTPAddr, failed); err != nil {
				causes[i] = fmt.Sprintf("%s: its API cannot be used: %v", n.ID, err)
			}
		})
	}
	tried.Wait()
	return slices.DeleteFunc(causes, func(cause string) bool { return cause == "" })
}

// inUnusableFamily reports whether a failed address belongs to a name that responds only in the other address family, as
// a dual-stack load balancer does to a caller without IPv6.
func (v view) inUnusableFamily(views []view) bool {
	responds := func(ipv6 bool) bool {
		return slices.ContainsFunc(views, func(other view) bool {
			return other.err == nil && other.Endpoint == v.Endpoint && strings.Contains(other.Address, ":") == ipv6
		})
	}
	ipv6 := strings.Contains(v.Address, ":")
	return !v.failedOnCertificate() && !isRefusal(v.err) && !responds(ipv6) && responds(!ipv6)
}

// tryVoter returns why the API at an advertised address is unusable, given at least one endpoint that failed.
func (f endpointFlags) tryVoter(ctx context.Context, address string, failed []view) error {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	for _, v := range failed {
		// The probe would miss a refused API key, and a certificate that lacks only the name that clients use.
		if (v.failedOnCertificate() || isRefusal(v.err)) && v.leadsTo(ctx, address) {
			return v.err
		}
	}
	scheme, _, _ := strings.Cut(failed[0].Endpoint, "://")
	return f.probe(ctx, &url.URL{Scheme: scheme, Host: address, Path: "/readyz"})
}

// leadsTo reports whether a destination has the port of a host:port, and its name or one of its IP addresses.
func (d destination) leadsTo(ctx context.Context, address string) bool {
	host, port, _ := net.SplitHostPort(address)
	u, err := url.Parse(d.Endpoint)
	if err != nil || port != cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443"}[u.Scheme]) {
		return false
	}
	if strings.EqualFold(host, cmp.Or(d.Address, u.Hostname())) { // the name of a stopped pod has no address
		return true
	}
	ours, _ := net.DefaultResolver.LookupHost(ctx, cmp.Or(d.Address, u.Hostname()))
	theirs, _ := net.DefaultResolver.LookupHost(ctx, host)
	return slices.ContainsFunc(ours, func(ip string) bool { return slices.Contains(theirs, ip) })
}

// probe sends no API key, because the user did not choose the address. Package client would find one in the environment.
func (f endpointFlags) probe(ctx context.Context, u *url.URL) error {
	config, err := f.load()
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	if err != nil {
		return err
	}
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: config, DisableKeepAlives: true}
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
