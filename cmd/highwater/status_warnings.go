package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/highwater/highwater/cmd/highwater/internal/survey"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/lease"
)

// endpointWarnings returns the problems that only a comparison of the endpoints' status responses can show.
func endpointWarnings(ctx context.Context, views []survey.View) []string {
	return slices.Concat(differingKeys(views), uncomparedKeys(ctx, views), strayEndpoints(ctx, views))
}

// differingKeys returns a warning if the nodes have different API keys, judging by the hash of its keys that each node
// reports. A node that refuses the caller's API key reports no hash, but that refusal is a difference too.
func differingKeys(views []survey.View) []string {
	var digests, findings []string
	nodes, accepted := map[string][]string{}, false
	for _, v := range views {
		if errors.Is(v.Err, &lease.Error{Code: lease.CodeUnauthenticated}) {
			findings = append(findings, v.Destination.String()+" refuses your key")
		}
		accepted = accepted || v.Cluster != nil
		if v.Cluster == nil {
			continue
		}
		digest := v.Cluster.KeysDigest
		if nodes[digest] == nil {
			digests = append(digests, digest)
		}
		if !slices.Contains(nodes[digest], v.Cluster.Node) {
			nodes[digest] = append(nodes[digest], v.Cluster.Node)
		}
	}
	if len(digests) > 1 {
		for _, digest := range digests {
			findings = append(findings, strings.Join(nodes[digest], ", ")+": "+digest)
		}
	}
	if !accepted || len(findings) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("the nodes' API keys differ (%s), so a revoked key may still work; "+
		"give every node the same auth file", strings.Join(findings, "; "))}
}

// uncomparedKeys returns a warning that names the members whose API keys differingKeys could not compare, because no
// endpoint leads to them. It returns nil if no node has API keys.
func uncomparedKeys(ctx context.Context, views []survey.View) []string {
	var best wire.Cluster
	for _, v := range views {
		if v.Cluster != nil && v.Cluster.KeysDigest != "none" && survey.Rank(*v.Cluster) > survey.Rank(best) {
			best = *v.Cluster
		}
	}
	ids := omittedMembers(ctx, best.Nodes, views)
	if len(ids) == 0 {
		return nil
	}
	slices.Sort(ids)
	return []string{fmt.Sprintf("the API keys of %s were not compared, so a revoked key may still work there; "+
		"list every member in the endpoints, or run highwater node remove for a retired one", strings.Join(ids, ", "))}
}

// omittedMembers returns the healthy members to which no endpoint leads. It returns none unless the endpoints have the
// addresses of several members, because one node or a load balancer is not meant as a complete list.
func omittedMembers(ctx context.Context, members []wire.Node, views []survey.View) (ids []string) {
	unheard := func(n wire.Node) bool {
		return n.Healthy && !slices.ContainsFunc(views, func(v survey.View) bool { return v.Cluster != nil && v.Cluster.Node == n.ID })
	}
	if len(views) < 2 || !slices.ContainsFunc(members, unheard) {
		return nil // return early, to avoid DNS lookups
	}
	ctx, cancel := context.WithTimeout(ctx, survey.Timeout)
	defer cancel()
	listed := 0
	for _, n := range members {
		if slices.ContainsFunc(views, func(v survey.View) bool { return v.LeadsTo(ctx, n.HTTPAddr) }) {
			listed++
		} else if unheard(n) {
			ids = append(ids, n.ID)
		}
	}
	if listed < 2 {
		return nil
	}
	return ids
}

// strayEndpoints returns a warning for each endpoint that does not respond and is no member's address. The members' own
// reports cannot mention such an endpoint, although it may be a node that has failed to join.
func strayEndpoints(ctx context.Context, views []survey.View) (warnings []string) {
	var members []string
	for _, v := range views {
		if v.Cluster != nil && v.Cluster.ClusterID != "" {
			for _, n := range v.Cluster.Nodes {
				members = append(members, n.HTTPAddr)
			}
		}
	}
	if len(members) == 0 {
		return nil
	}
	slices.Sort(members)
	members = slices.Compact(members)
	ctx, cancel := context.WithTimeout(ctx, survey.Timeout)
	defer cancel()
	for _, v := range views {
		responded := v.Err == nil || survey.IsRefusal(v.Err) || v.FailedOnCertificate()
		if responded || survey.InUnusableFamily(v, views) {
			continue
		}
		if !slices.ContainsFunc(members, func(address string) bool { return v.LeadsTo(ctx, address) }) {
			warnings = append(warnings, v.Destination.String()+" does not respond, and is not the address of a member; "+
				"start its node, or remove it from the endpoints")
		}
	}
	return warnings
}
