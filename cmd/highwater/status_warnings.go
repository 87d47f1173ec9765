package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/highwater/highwater/lease"
)

// endpointWarnings returns the problems that only a comparison of the endpoints' views can show.
func endpointWarnings(ctx context.Context, views []view) []string {
	return append(differingKeys(views), strayEndpoints(ctx, views)...)
}

// differingKeys returns a warning if the nodes have different API keys. A node before v0.10.0 shows that only by
// refusing the caller's.
func differingKeys(views []view) []string {
	var digests, findings []string
	nodes, accepted := map[string][]string{}, false
	for _, v := range views {
		if errors.Is(v.err, &lease.Error{Code: lease.CodeUnauthenticated}) {
			findings = append(findings, v.destination.String()+" refuses your key")
		}
		accepted = accepted || v.Cluster != nil
		if v.Cluster == nil || v.Cluster.KeysDigest == "" {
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

// strayEndpoints returns a warning for each silent endpoint that is no member's address. The members' own reports
// cannot mention it, although it may be a node that has failed to join.
func strayEndpoints(ctx context.Context, views []view) (warnings []string) {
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
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	for _, v := range views {
		responded := v.err == nil || isRefusal(v.err) || v.failedOnCertificate()
		if responded || v.inUnusableFamily(views) {
			continue
		}
		if !slices.ContainsFunc(members, func(address string) bool { return v.leadsTo(ctx, address) }) {
			warnings = append(warnings, v.destination.String()+" does not respond, and is not the address of a member; "+
				"start its node, or remove it from the endpoints")
		}
	}
	return warnings
}
