package server

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/highwater/highwater/cluster"
)

func TestViewHasTheCommit(t *testing.T) {
	const commit = "1a2b3c4d5e6f"
	if got := wireCluster(cluster.Status{Nodes: []cluster.NodeStatus{{Commit: commit}}}).Nodes[0].Commit; got != commit {
		t.Errorf("wireCluster gives the commit %q, want %q", got, commit)
	}
}

func TestBrokenLinkLowersTheExportedTolerance(t *testing.T) {
	status := cluster.Status{Leader: "n1"}
	for _, id := range []string{"n1", "n2", "n3"} {
		status.Nodes = append(status.Nodes, cluster.NodeStatus{ID: id, Role: cluster.RoleFollower, Healthy: true})
	}
	registry := prometheus.NewRegistry()
	addTolerance(registry, func() cluster.Status { return status })
	for want, links := range map[float64][]cluster.Link{1: nil, 0: {{From: "n2", To: "n3"}}} {
		status.BrokenLinks = links
		if got, err := registry.Gather(); err != nil || got[0].Metric[0].Gauge.GetValue() != want {
			t.Errorf("with the broken links %v, Gather() = %v, %v, want %v", links, got, err, want)
		}
	}
}
