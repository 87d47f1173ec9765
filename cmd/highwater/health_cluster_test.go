package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/httpapi/wire"
)

func TestClusterHealthFollowsTheVoters(t *testing.T) {
	t.Parallel()
	n := startNodes(t, "--leader-wait=1s")
	all := n.at(0, 1, 2)
	expect(t, exitDone, `{"state":"healthy","causes":[]}`, "health", "--cluster", "--wait=1m", "--json", all)

	// The other nodes still list it as healthy.
	leader := n.AwaitLeader()
	first, second := n.Others(leader)[0], n.Others(leader)[1]
	n.kill(first)
	got := expect(t, exitFailed, "degraded", "health", "--cluster", n.at(first, leader, second))
	if !strings.Contains(got, nodeID(first)+": ") {
		t.Errorf("health --cluster printed %q, want it to name %s", got, nodeID(first))
	}

	n.kill(second)
	expect(t, exitNoLeader, "unavailable", "health", "--cluster", all)
	waiting := start(t, "health", "--cluster", "--wait=1m", all)
	n.start(first, second)
	if code := waiting.Wait(t); code != exitDone {
		t.Errorf("health --cluster --wait: exit code %d, want 0: %s", code, waiting.Output)
	}
}

func TestClusterHealthJudgesAView(t *testing.T) {
	const maxAge = time.Second
	for name, c := range map[string]struct {
		change  func(v *wire.Cluster)
		state   string
		cause   string
		current bool
	}{
		"a warning": {func(v *wire.Cluster) { v.Nodes[0].OwnReason = "its disk is slow" }, stateHealthy, "", true},
		"an unhealthy nonvoter": {func(v *wire.Cluster) {
			v.Nodes = append(v.Nodes, wire.Node{ID: "n4", Role: wire.RoleNonvoter})
		}, stateHealthy, "", true},
		"a successor without a vote": {func(v *wire.Cluster) { v.Nodes[2].Role = wire.RoleNonvoter },
			stateDegraded, "n3: is not a voter yet", true},
		"two members": {func(v *wire.Cluster) { v.Nodes = v.Nodes[:2] }, stateDegraded, "tolerates no failure", true},
		"one member":  {func(v *wire.Cluster) { v.Nodes = v.Nodes[:1] }, stateHealthy, "", true},
		"an old poll": {func(v *wire.Cluster) { v.Nodes[1].LastContactMS = new(maxAge.Milliseconds() + 1) },
			stateDegraded, "n2: has not responded", false},
		"a broken link": {func(v *wire.Cluster) { v.BrokenLinks = []wire.Link{{From: "n2", To: "n3"}} },
			stateDegraded, "n2 cannot reach n3", true},
		"one paused": {func(v *wire.Cluster) { v.Nodes[0].Paused = true }, stateDegraded, "n1: grants are paused", true},
		"one paused, one down": {func(v *wire.Cluster) { v.Nodes[0].Paused, v.Nodes[1].Healthy = true, false },
			stateUnavailable, "n1: grants are paused", true},
	} {
		view := wire.Cluster{Leader: "n1"}
		for i := range 3 {
			view.Nodes = append(view.Nodes, wire.Node{ID: nodeID(i), Role: wire.RoleFollower, Healthy: true, LastContactMS: new(int64(5))})
		}
		c.change(&view)
		got, current := judgeCluster(view, maxAge)
		if got.State != c.state || current != c.current || !strings.Contains(strings.Join(got.Causes, "\n"), c.cause) {
			t.Errorf("%s: got %v and current %t, want %s, %q and %t", name, got, current, c.state, c.cause, c.current)
		}
	}
}

func TestMissingAPIKeyIsNotReportedAsAnOutage(t *testing.T) {
	t.Parallel()
	line, _ := authLine(t, "--name=operator", "--right=admin:*")
	keys := filepath.Join(t.TempDir(), "keys")
	must(t, os.WriteFile(keys, []byte(line), 0o600))
	n := newNodes(t, "--auth-file", keys)
	n.start(0, 1, 2)
	n.AwaitReady(0, 1, 2)
	n.kill(2)
	for _, command := range []string{"status", "health --cluster --wait=1h", "node list"} {
		expect(t, exitFailed, "set HIGHWATER_API_KEY", append(strings.Fields(command), n.at(2, 0))...)
	}
}
