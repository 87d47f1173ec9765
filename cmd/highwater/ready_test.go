package main

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/highwater/highwater/httpapi/wire"
)

func TestJoiningNodeIsReadyOnlyOnceItVotes(t *testing.T) {
	t.Parallel()
	n := newNodes(t)
	for i, flag := range []string{"--initial-cluster=n1=" + n.cluster[0], "--join=http://" + n.http[0]} {
		start(t, n.highwater, "serve", "--node-id", nodeID(i), "--data-dir", filepath.Join(n.dir, nodeID(i)),
			"--http-addr", n.http[i], "--cluster-addr", n.cluster[i], "--raft-timeout=1s", flag)
		n.ready(t, i)
	}
	seen, err := n.client(t, 1).Cluster(t.Context())
	isNonvoter := func(m wire.Node) bool { return m.Role == wire.RoleNonvoter }
	if err != nil || len(seen.Nodes) != 2 || slices.ContainsFunc(seen.Nodes, isNonvoter) {
		t.Errorf("n2 is ready with the members %+v, %v", seen.Nodes, err)
	}
}
