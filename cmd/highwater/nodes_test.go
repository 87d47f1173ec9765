package main

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/survey"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/lease"
)

// This test replaces a broken machine as an operator would, while a lease stays held. A new node joins and votes
// once it has caught up. The old one is removed and exits. A wiped node with its old ID prints the procedure, which
// brings it back.
func TestReplaceNodeKeepsALeaseHeld(t *testing.T) {
	t.Parallel()
	const steady = "--raft-timeout=1s" // an election on a busy machine would undo the transfer
	n := startNodes(t, "--token-floor", "0", steady)
	endpoints, holder := n.at(0, 1, 2), n.Client()
	held, err := holder.Acquire(t.Context(), lease.AcquireRequest{Resource: "kept", Holder: "h", TTL: time.Hour})
	must(t, err)

	url, joined := joiner(t, "n4", n.Endpoint(1), steady)
	fourth := start(t, joined...)
	is := func(id, role string) {
		t.Helper()
		testkit.Eventually(t, id+" is "+role, func() error {
			_, text := runLine(t, "node", "list", endpoints)
			for line := range strings.SplitSeq(text, "\n") {
				if f := strings.Fields(line); len(f) > 2 && f[0] == id && f[1] == role && f[2] == "yes" {
					return nil
				}
			}
			return errors.New(text)
		})
	}
	is("n4", "follower")
	prints := func(want string, args ...string) {
		t.Helper()
		if got := expect(t, exitDone, want, args...); got != want {
			t.Fatalf("highwater %q printed %q, want %q", args, got, want)
		}
	}
	prints("n4 is the leader\n", "leader", "transfer", "--to", "n4", endpoints)
	is("n4", "leader")

	// Remove n1, through n1 itself.
	prints("removed n1\n", "node", "remove", "n1", n.at(0))
	if code := n.awaitExit(0); code != exitFailed || !strings.Contains(n.Log(0), "was removed from the cluster") {
		t.Errorf("n1: exit code %d, want %d and its removal in the log", code, exitFailed)
	}
	// After a restart it reports its removal again, with the procedure that brings it back.
	logged := len(n.Log(0))
	n.start(0)
	if code := n.awaitExit(0); code != exitFailed || !strings.Contains(n.Log(0)[logged:], "start it with --join") {
		t.Errorf("n1 after a restart: exit code %d, want %d and the procedure in the log", code, exitFailed)
	}
	must(t, n.Wipe(0))
	n.Joins(0)
	n.start(0)
	is("n1", "follower")

	// A refusal includes a remedy.
	expect(t, exitFailed, "hint: run highwater node remove n2",
		"node", "add", "n2", "--instance", strings.Repeat("0", 32), "--cluster-addr", "127.0.0.1:1", endpoints)
	// Three of four nodes are a quorum, even without the founders.
	expect(t, exitFailed, "node n9 is not a member; the members are n1, ", "node", "remove", "n9", endpoints)
	if got, err := holder.Renew(t.Context(), lease.RenewRequest{Resource: "kept", Token: held.Token}); err != nil || got.Token != held.Token {
		t.Errorf("Renew after the replacement: %+v, %v; want token %d", got, err, held.Token)
	}
	fourth.Cmd.Process.Kill()
	fourth.Wait(t)
	testkit.Eventually(t, "another node to lead", func() error { // or n4 could be elected again
		_, err := holder.Get(t.Context(), "kept")
		return err
	})
	start(t, joined...) // its flags are those of its first start
	// The list can still show its health from before the kill, and the removals need its vote.
	awaitReady(t, url)
	is("n4", "follower")

	prints("removed n2\n", "node", "remove", "n2", endpoints)
	prints("removed n3\n", "node", "remove", "n3", endpoints)
	expect(t, exitDone, "n1 is the only voter", "node", "remove", "n4", endpoints)
}

// joiner returns the URL and the command line of a new node that joins a cluster.
func joiner(t *testing.T, id, cluster string, flags ...string) (url string, args []string) {
	addr := testkit.FreeAddr(t)
	return "http://" + addr, append([]string{
		"serve", "--node-id", id, "--data-dir", t.TempDir(), "--http-addr", addr, "--cluster-addr", testkit.FreeAddr(t),
		"--join", cluster,
	}, flags...)
}

// Two of three disks are lost, and the third node becomes a cluster of one.
func TestRecoverCommandMakesAClusterOfTheSurvivor(t *testing.T) {
	t.Parallel()
	n := startNodes(t)
	held, err := n.client(0).Acquire(t.Context(), lease.AcquireRequest{Resource: "a", Holder: "h", TTL: time.Hour})
	must(t, err)
	testkit.Eventually(t, "n1 to have the grant", func() error { // it can commit without n1
		if seen, err := n.client(0).Cluster(t.Context()); err != nil || seen.LastToken != held.Token {
			return fmt.Errorf("its last token is %d (%v), want %d", seen.LastToken, err, held.Token)
		}
		return nil
	})
	args := []string{"recover", "--no-pause", "--yes", "--data-dir", n.DataDir(0), "--node-id", "n1"}
	expect(t, exitFailed, "in use by another process", args...)
	n.kill(0, 1, 2)

	// Until the recovery, no member can be removed, and a node that has lost its disk must say so.
	n.start(0)
	must(t, n.Wipe(1))
	n.start(1)
	const advice = "without a quorum, run highwater recover on a survivor first"
	if code := n.awaitExit(1); code != exitFailed || !strings.Contains(n.Log(1), advice) {
		t.Errorf("n2 on an empty disk: exit code %d, want %d and the advice %q", code, exitFailed, advice)
	}
	n.kill(0)

	code, text := runLine(t, args...)
	for _, want := range []string{"n1 as single-node cluster", "previously n1, n2, n3", held.Token.String(), "Resources held: 1. Their leases cannot be renewed", "Do not recover another", "finish-recovery --resume. Last, start the other nodes"} {
		if code != 0 || !strings.Contains(text, want) {
			t.Fatalf("recover: exit code %d, want 0 and %q in: %s", code, want, text)
		}
	}
	n.start(0)
	n.AwaitReady(0)
	expect(t, exitBusy, "held by h", "acquire", "a", n.at(0))
	expect(t, exitDone, "", "revoke", "a", n.at(0))
	if got, err := n.client(0).Acquire(t.Context(), lease.AcquireRequest{Resource: "a", Holder: "h", TTL: time.Hour}); err != nil || got.Token <= held.Token {
		t.Errorf("Acquire after the recovery: %+v, %v; want a token above %d", got, err, held.Token)
	}
}

func TestNodeCommandsUseAMembersView(t *testing.T) {
	t.Parallel()
	const n1, n2 = `{"id":"n1","role":"leader","healthy":true}`, `{"id":"n2","role":"follower","healthy":%t}`
	var endpoints []string
	for _, view := range []string{
		`{"node":"n3","leader":"n1","nodes":[]}`,           // receives its first snapshot
		`{"node":"n3","leader":"n1","nodes":[` + n1 + `]}`, // replays the log
		fmt.Sprintf(`{"node":"n2","leader":"n1","nodes":[`+n1+","+n2+`]}`, false),
		fmt.Sprintf(`{"node":"n1","leader":"n1","nodes":[`+n1+","+n2+`,{"id":"n3"}]}`, true),
	} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			fmt.Fprint(w, view)
		}))
		defer s.Close()
		endpoints = append(endpoints, s.URL)
	}
	var out bytes.Buffer
	code := run(t.Context(), []string{"node", "list", "--endpoints", strings.Join(endpoints, ",")}, &out, &out)
	if code != 0 || !strings.Contains(out.String(), "n3") {
		t.Errorf("exit code %d:\n%s", code, &out)
	}
	args := []string{"node", "prune", "--keep", "n1", "--endpoints", strings.Join(endpoints[:2], ",")}
	if code := run(t.Context(), args, &out, &out); code != 69 {
		t.Errorf("exit code %d without a member:\n%s", code, &out)
	}
}

func TestSurvivorsViewOutranksThatOfAnEmptyNode(t *testing.T) {
	nodes := []wire.Node{{ID: "n1"}, {ID: "n3"}}
	empty, survivor := wire.Cluster{Node: "n1", Nodes: nodes}, wire.Cluster{ClusterID: "c", Node: "n3", Nodes: nodes}
	if survey.Rank(survivor) <= survey.Rank(empty) {
		t.Errorf("the survivor has rank %d, and the empty node %d", survey.Rank(survivor), survey.Rank(empty))
	}
}

func TestNodeListShowsTheCommitWhereKnown(t *testing.T) {
	var out strings.Builder
	printNodes(&out, "", []wire.Node{
		{ID: "n1", Version: "v0.3.0", Commit: "1a2b3c4d5e6f"}, {ID: "n2", Version: "v0.2.0"},
	})
	if got := out.String(); !strings.Contains(got, " v0.3.0+1a2b3c4 ") || !strings.Contains(got, " v0.2.0 ") {
		t.Errorf("printNodes printed %q, want the commit after the version of n1 only", got)
	}
}

func TestJoiningNodeIsReadyOnlyOnceItVotes(t *testing.T) {
	t.Parallel()
	url, args := joiner(t, "n2", startSingle(t, "--raft-timeout=1s"), "--raft-timeout=1s")
	start(t, args...)
	awaitReady(t, url)
	seen, err := clustertest.Connect(t, url).Cluster(t.Context())
	isNonvoter := func(m wire.Node) bool { return m.Role == wire.RoleNonvoter }
	if err != nil || len(seen.Nodes) != 2 || slices.ContainsFunc(seen.Nodes, isNonvoter) {
		t.Errorf("n2 is ready with the members %+v, %v", seen.Nodes, err)
	}
}
