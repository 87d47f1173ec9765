package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/lease"
)

// errNoLeaderSeen has no details, because status has already printed each endpoint's view.
var errNoLeaderSeen = &lease.Error{Code: lease.CodeNoLeader, Detail: "no endpoint knows a leader"}

// statusTimeout bounds the request to each endpoint. A node responds at once, from its local view.
const statusTimeout = 3 * time.Second

type status struct{ clientFlags }

// view is one destination's response.
type view struct {
	destination
	Error   string        `json:"error,omitempty"`
	Cluster *wire.Cluster `json:"cluster,omitempty"`
	err     error         // the cause of Error
}

// Run prints the endpoints' views in the order of the flag.
func (s *status) Run(ctx context.Context, out *streams) error {
	views := s.askAll(ctx)
	frozen := s.findFrozen(ctx, views)
	warnings := endpointWarnings(ctx, views)
	if err := out.print(struct {
		Views []view `json:"views"`
		frozenSequences
		Warnings []string `json:"warnings,omitempty"`
	}{views, frozen, warnings}, func(w io.Writer) {
		for _, v := range views {
			v.print(w)
		}
		printClusterWarnings(w, views)
		frozen.print(w)
	}); err != nil {
		return err
	}
	for _, warning := range warnings {
		out.note("warning: %s", warning)
	}
	if clusters := endpointsByCluster(views); len(clusters) > 1 {
		out.note("warning: split brain; the endpoints belong to %d clusters:", len(clusters))
		for _, id := range slices.Sorted(maps.Keys(clusters)) {
			out.note("  %s: %s", id, strings.Join(clusters[id], ", "))
		}
	}
	if slices.ContainsFunc(views, func(v view) bool { return v.Cluster != nil && v.Cluster.Leader != "" }) {
		return nil
	}
	if at := slices.IndexFunc(views, func(v view) bool { return isRefusal(v.err) }); at >= 0 {
		return views[at].err // that node may well know a leader
	}
	return errNoLeaderSeen
}

// endpointsByCluster groups the endpoints by cluster ID. It omits nodes that have not joined yet.
func endpointsByCluster(views []view) map[string][]string {
	clusters := make(map[string][]string)
	for _, v := range views {
		if v.Cluster != nil && v.Cluster.ClusterID != "" {
			clusters[v.Cluster.ClusterID] = append(clusters[v.Cluster.ClusterID], v.destination.String())
		}
	}
	return clusters
}

// askAll asks all destinations concurrently.
func (f endpointFlags) askAll(ctx context.Context) []view {
	all := f.destinations(ctx)
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	views := make([]view, len(all))
	var asked sync.WaitGroup
	for i, d := range all {
		asked.Go(func() { views[i] = f.ask(ctx, d) })
	}
	asked.Wait()
	return views
}

// ask returns one destination's view, without failing over to another.
func (f endpointFlags) ask(ctx context.Context, d destination) view {
	c, err := f.clientOf(d)
	if err != nil {
		return view{destination: d, Error: err.Error(), err: err}
	}
	defer c.Close()
	cluster, err := c.Cluster(ctx)
	if err != nil {
		return view{destination: d, Error: err.Error(), err: err}
	}
	cluster.FailureTolerance = new(cluster.Tolerance()) // older servers omit it, or count paused voters
	return view{destination: d, Cluster: &cluster}
}

func (v view) print(w io.Writer) {
	if v.Cluster == nil {
		fmt.Fprintf(w, "%s: %s\n", v.destination, v.Error)
		return
	}
	c := v.Cluster
	leader := "no leader"
	if c.Leader != "" {
		leader = "leader " + c.Leader
	}
	fmt.Fprintf(w, "%s: node %s, %s, term %d, ", v.destination, c.Node, leader, c.Term)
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

// printClusterWarnings prints each cluster's warning once, although every endpoint repeats it.
func printClusterWarnings(w io.Writer, views []view) {
	warned := map[string]bool{}
	for _, v := range views {
		if v.Cluster != nil && !warned[v.Cluster.ClusterID] {
			warned[v.Cluster.ClusterID] = printClusterWarning(w, v.Cluster.Nodes)
		}
	}
}
