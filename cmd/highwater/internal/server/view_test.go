package server

import (
	"testing"

	"github.com/highwater/highwater/cluster"
)

func TestViewHasTheCommit(t *testing.T) {
	const commit = "1a2b3c4d5e6f"
	if got := wireCluster(cluster.Status{Nodes: []cluster.NodeStatus{{Commit: commit}}}).Nodes[0].Commit; got != commit {
		t.Errorf("wireCluster gives the commit %q, want %q", got, commit)
	}
}
