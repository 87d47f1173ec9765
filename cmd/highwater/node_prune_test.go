package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"

	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/testkit"
)

func TestPruneKeepsHealthyVoters(t *testing.T) {
	seen := wire.Cluster{Leader: "n1", Nodes: []wire.Node{
		{ID: "n1", Healthy: true}, {ID: "n2", Healthy: true}, {ID: "n3", Healthy: true, Role: wire.RoleNonvoter},
		{ID: "n4"},
	}}
	for keep, want := range map[string]string{
		"n2":             "n4 n3 n1",
		"n1 n2 n3 n4 n5": "", // before a scale-up
		"n1 n3":          `--keep: "n3" is not a healthy voter`,
		"n1 n4":          `--keep: "n4" is not a healthy voter`,
		"n1 m2":          `--keep: "m2" is not a healthy voter`,
	} {
		surplus, err := planPrune(seen, strings.Fields(keep))
		got := strings.Join(surplus, " ")
		if err != nil {
			got += err.Error()
		}
		if got != want {
			t.Errorf("keep %s: got %q, want %q", keep, got, want)
		}
	}
	if _, err := planPrune(wire.Cluster{}, []string{"n1"}); err == nil {
		t.Error("an empty node's view was trusted")
	}
}

func TestPruneCountsANodeThatWasLeftPausedAsDown(t *testing.T) {
	seen := wire.Cluster{Leader: "n1", Nodes: []wire.Node{
		{ID: "n1", Healthy: true}, {ID: "n2", Healthy: true}, {ID: "n3", Healthy: true, Paused: true},
	}}
	if got, err := planPrune(seen, []string{"n1"}); err != nil || strings.Join(got, " ") != "n3 n2" {
		t.Errorf("planPrune keeping n1: %v, %v; want n3, then n2", got, err)
	}
	if _, err := planPrune(seen, []string{"n1", "n3"}); err == nil || !strings.Contains(err.Error(), `"n3" is paused`) {
		t.Errorf("planPrune keeping n1 and n3: %v, want a refusal because of the pause", err)
	}
	seen.Nodes[0].Paused, seen.Nodes[1].Paused = true, true
	if _, err := planPrune(seen, []string{"n1", "n3"}); err != nil {
		t.Errorf("planPrune during a recovery: %v, want success", err)
	}
}

func TestRestartIsRefusedIfItCouldLoseTheQuorum(t *testing.T) {
	// One letter per pod: a healthy voter, one that is down or paused, a nonvoter, or a pod that is not a member.
	for pods, allowed := range map[string]string{
		"vvv": "upgrade rollback", "dvvvv": "upgrade rollback", "vv-vv": "upgrade rollback",
		"v": "upgrade rollback", "vv": "upgrade rollback", // no restart of these keeps a quorum
		"v--": "upgrade rollback", "vn-": "upgrade rollback", "vvv--": "upgrade rollback",
		"vvd": "upgrade rollback", "vvvdd": "upgrade rollback", "vvd--": "upgrade rollback",
		"dvv": "", "vdv": "", "-vv": "", "vnv": "", "dvv--": "", "vvdvd": "", "dvvv": "",
		"pvv": "", "vpv": "", "vvpvd": "", "vvp": "upgrade rollback", "pvvvv": "upgrade rollback",
		"ppp": "upgrade rollback", "ppv": "upgrade rollback", // grants have stopped already
	} {
		seen := wire.Cluster{Leader: "known"}
		var ids []string
		for i, state := range pods {
			ids = append(ids, fmt.Sprint("pod-", i))
			node := wire.Node{ID: ids[i], Healthy: state != 'd', Paused: state == 'p'}
			if state == 'n' {
				node.Role = wire.RoleNonvoter
			}
			if state != '-' {
				seen.Nodes = append(seen.Nodes, node)
			}
		}
		for _, change := range []string{"upgrade", "rollback"} {
			if err := checkRestart(seen, ids, change == "rollback"); (err == nil) != strings.Contains(allowed, change) {
				t.Errorf("%s of %s: got %v; allowed: %q", change, pods, err, allowed)
			}
		}
	}
}

func TestRestartIsRefusedWhileHealthyNodesCannotReachEachOther(t *testing.T) {
	seen := wire.Cluster{
		Leader: "a", BrokenLinks: []wire.Link{{From: "b", To: "c"}},
		Nodes: []wire.Node{{ID: "a", Healthy: true}, {ID: "b", Healthy: true}, {ID: "c", Healthy: true}},
	}
	pods := []string{"a", "b", "c"}
	if upgrade, rollback := checkRestart(seen, pods, false), checkRestart(seen, pods, true); upgrade == nil || rollback != nil {
		t.Errorf("upgrade: %v; rollback: %v", upgrade, rollback)
	}
}

// A dead node is still reported as healthy for a few seconds. The leader would allow these removals, because the
// surplus nodes have no vote.
func TestPruneStopsWhenAKeptNodeDies(t *testing.T) {
	t.Parallel()
	n := startNodes(t, "--token-floor", "0", "--raft-timeout", "1s")
	leader := n.AwaitLeader()
	c, victim := n.client(leader), (leader+1)%3
	for _, digit := range []string{"4", "5"} {
		absent := wire.AddNode{ID: "n" + digit, Instance: strings.Repeat(digit, 32), ClusterAddr: testkit.FreeAddr(t)}
		if _, err := c.AddNode(t.Context(), absent); err != nil {
			t.Fatal(err)
		}
	}
	awaitHealthy := func() {
		testkit.Eventually(t, "the voters are healthy", func() error {
			if seen, err := c.Cluster(t.Context()); err != nil || seen.Tolerance() != 1 {
				return fmt.Errorf("the cluster is %+v (%v), want a failure tolerance of 1", seen, err)
			}
			return nil
		})
	}
	wantRefusal := func(endpoint string, members int) {
		t.Helper()
		code, text := runLine(t, "node", "prune", "--keep=n1,n2,n3", "--endpoints", endpoint)
		if code != exitFailed || !strings.Contains(text, nodeID(victim)+`" is not a healthy voter`) {
			t.Fatalf("exit code %d: %s", code, text)
		}
		if seen, err := c.Cluster(t.Context()); err != nil || len(seen.Nodes) != members {
			t.Fatalf("want %d members: %+v, %v", members, seen.Nodes, err)
		}
	}
	direct := n.Endpoint(leader)

	awaitHealthy()
	n.kill(victim) // just before the command
	wantRefusal(direct, 5)

	n.start(victim)
	awaitHealthy()
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: n.Addr(leader)})
	proxy.ModifyResponse = func(r *http.Response) error {
		if r.Request.Method == http.MethodDelete {
			return n.Kill(victim) // between two removals
		}
		return nil
	}
	server := httptest.NewServer(proxy)
	defer server.Close()
	wantRefusal(server.URL, 4)

	n.start(victim)
	awaitHealthy()
	if _, text := runLine(t, "node", "prune", "--keep=n1,n2,n3", "--endpoints", direct); text != "removed n5\n" {
		t.Errorf("with healthy voters: %s", text)
	}

	n.kill(victim)
	lastToRestart := fmt.Sprintf("--keep=%s,%s,%s", nodeID(victim), nodeID(leader), nodeID((leader+2)%3))
	code, text := runLine(t, "node", "prune", lastToRestart, "--check-restart=upgrade", "--endpoints", direct)
	if code == exitDone || !strings.Contains(text, "--no-hooks") {
		t.Errorf("an upgrade just after a voter died: exit code %d: %s", code, text)
	}
}

// A failed rollback hook would leave a Helm release pending.
func TestBestEffortPruneRemovesWhatItCanAndNeverFails(t *testing.T) {
	t.Parallel()
	n := startNodes(t, "--token-floor", "0", "--raft-timeout", "1s", "--leader-wait", "1s")
	leader := n.AwaitLeader()
	absent := wire.AddNode{ID: "n4", Instance: strings.Repeat("4", 32), ClusterAddr: testkit.FreeAddr(t)}
	if _, err := n.client(leader).AddNode(t.Context(), absent); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		kill       int
		keep, want string
	}{
		{(leader + 1) % 3, "n1,n2,n3", "removed n4"},
		{(leader + 2) % 3, nodeID(leader), "surplus nodes may remain"}, // no quorum
		{leader, nodeID(leader), "surplus nodes may remain"},           // no node
	} {
		n.kill(step.kill)
		code, text := runLine(t, "node", "prune", "--best-effort", "--keep", step.keep, n.at(leader))
		if code != exitDone || !strings.Contains(text, step.want) {
			t.Errorf("exit code %d, want 0 and %q: %s", code, step.want, text)
		}
	}
}

func TestPruneHookPassesBeforeTheFirstInstall(t *testing.T) {
	t.Parallel()
	asked := 0
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		asked++
		fmt.Fprint(w, "{}")
	}))
	defer server.Close()
	hook := []string{"node", "prune", "--keep=n1", "--check-restart=upgrade", "--endpoints", server.URL, "--only-if-exists"}
	expect(t, exitDone, "first install", append(hook, t.TempDir()+"/members")...)
	if asked != 0 {
		t.Errorf("the hook sent %d requests before the first install, want none", asked)
	}
	expect(t, exitNoLeader, "no endpoint knows the current members", append(hook, t.TempDir())...)
}
