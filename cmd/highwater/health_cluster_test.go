package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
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
