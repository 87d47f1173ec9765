package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/highwater/highwater/cmd/highwater/internal/survey"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/lease"
)

// errNoLeaderSeen does not name the endpoints, because status has already printed the response of each.
var errNoLeaderSeen = &lease.Error{Code: lease.CodeNoLeader, Detail: "no endpoint knows a leader"}

type status struct{ clientFlags }

// Run prints the status that each endpoint reports, in the order of --endpoints.
func (s *status) Run(ctx context.Context, out *streams) error {
	views := s.nodes().AskAll(ctx)
	frozen := s.nodes().FindFrozen(ctx, views)
	warnings := endpointWarnings(ctx, views)
	if err := out.print(struct {
		Views []survey.View `json:"views"`
		survey.FrozenSequences
		Warnings []string `json:"warnings,omitempty"`
	}{views, frozen, warnings}, func(w io.Writer) {
		for _, v := range views {
			printView(w, v)
		}
		printEachClustersWarnings(w, views)
		printFoundFrozen(w, frozen)
	}); err != nil {
		return err
	}
	for _, warning := range warnings {
		out.note("warning: %s", warning)
	}
	if clusters := survey.ByCluster(views); len(clusters) > 1 {
		out.note("warning: split brain; the endpoints belong to %d clusters:", len(clusters))
		for _, id := range slices.Sorted(maps.Keys(clusters)) {
			out.note("  %s: %s", id, strings.Join(clusters[id], ", "))
		}
	}
	if slices.ContainsFunc(views, func(v survey.View) bool { return v.Cluster != nil && v.Cluster.Leader != "" }) {
		return nil
	}
	if at := slices.IndexFunc(views, func(v survey.View) bool { return survey.IsRefusal(v.Err) }); at >= 0 {
		// A node has rejected the request, for example its API key. Report that rather than no-leader, because that
		// node may know a leader.
		return views[at].Err
	}
	return errNoLeaderSeen
}

func printView(w io.Writer, v survey.View) {
	if v.Cluster == nil {
		fmt.Fprintf(w, "%s: %s\n", v.Destination, v.Err)
		return
	}
	c := v.Cluster
	leader := "no leader"
	if c.Leader != "" {
		leader = "leader " + c.Leader
	}
	fmt.Fprintf(w, "%s: node %s, %s, term %d, ", v.Destination, c.Node, leader, c.Term)
	if c.Leader == "" && c.CommitIndex == 0 {
		fmt.Fprintln(w, "commit index unknown until a leader is elected")
	} else {
		fmt.Fprintf(w, "commit index %d, last token %d, floor %d\n", c.CommitIndex, c.LastToken, c.Floor)
	}
	printNodes(w, "  ", c.Nodes)
	for _, link := range c.BrokenLinks {
		fmt.Fprintf(w, "  %s cannot reach %s\n", link.From, link.To)
	}
	fmt.Fprintf(w, "  failure tolerance: %d\n", c.Tolerance())
}

// printEachClustersWarnings prints the warnings of each cluster that the views belong to. A split brain has several
// clusters.
func printEachClustersWarnings(w io.Writer, views []survey.View) {
	clusters := map[string][]wire.Cluster{}
	for _, v := range views {
		if v.Cluster != nil {
			clusters[v.Cluster.ClusterID] = append(clusters[v.Cluster.ClusterID], *v.Cluster)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(clusters)) {
		printClusterWarnings(w, clusters[id]...)
	}
}
