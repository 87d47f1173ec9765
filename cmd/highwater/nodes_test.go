package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/lease"
)

// run runs a command, and returns its exit code and output.
func (n *nodes) run(t *testing.T, args ...string) (int, string) {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), n.highwater, args...).CombinedOutput()
	var ended *exec.ExitError
	if err != nil && !errors.As(err, &ended) {
		t.Fatal(err)
	}
	if ended != nil {
		return ended.ExitCode(), string(out)
	}
	return 0, string(out)
}

// This test replaces a broken machine as an operator would, while a lease stays held. A new node joins and votes
// once it has caught up. The old one is removed and exits. A wiped node with its old ID prints the procedure, which
// brings it back.
func TestReplaceNodeKeepsALeaseHeld(t *testing.T) {
	t.Parallel()
	const steady = "--raft-timeout=1s" // an election on a busy machine would undo the transfer
	n := newNodes(t, "--token-floor", "0", steady)
	for i := range n.http {
		n.start(t, i)
	}
	n.ready(t, 0, 1, 2)
	endpoints := "--endpoints=http://" + n.http[0] + ",http://" + n.http[1] + ",http://" + n.http[2]
	holder, err := client.New(client.Config{Endpoints: []string{"http://" + n.http[0], "http://" + n.http[1], "http://" + n.http[2]}})
	if err != nil {
		t.Fatal(err)
	}
	held, err := holder.Acquire(t.Context(), lease.AcquireRequest{Resource: "kept", Holder: "h", TTL: time.Hour})
	if err != nil {
		t.Fatal(err)
	}

	http, port := freeAddr(t), freeAddr(t)
	joined := []string{
		"serve", "--node-id", "n4", "--data-dir", filepath.Join(n.dir, "n4"), "--http-addr", http, "--cluster-addr", port,
		"--log-level", "warn", "--join", "http://" + n.http[1], steady,
	}
	fourth := start(t, n.highwater, joined...)
	is := func(id, role string) {
		t.Helper()
		eventually(t, id+" is "+role, func(context.Context) error {
			_, text := n.run(t, "node", "list", endpoints)
			for line := range strings.SplitSeq(text, "\n") {
				if f := strings.Fields(line); len(f) > 2 && f[0] == id && f[1] == role && f[2] == "yes" {
					return nil
				}
			}
			return errors.New(text)
		})
	}
	is("n4", "follower")
	if code, text := n.run(t, "leader", "transfer", "--to", "n4", endpoints); code != 0 || text != "n4 is the leader\n" {
		t.Fatalf("%d %s", code, text)
	}
	is("n4", "leader")

	// Remove n1, through n1 itself.
	if code, text := n.run(t, "node", "remove", "n1", "--endpoints=http://"+n.http[0]); code != 0 || text != "removed n1\n" {
		t.Fatalf("%d %s", code, text)
	}
	if code := n.running[0].wait(t); code != exitFailed || !strings.Contains(n.running[0].output.String(), "was removed from the cluster") {
		t.Errorf("n1 ended with %d: %s", code, n.running[0].output)
	}
	// After a restart it reports its removal again. With a new disk and its old ID and flags, it prints the procedure.
	n.start(t, 0)
	if code := n.running[0].wait(t); code != exitFailed || !strings.Contains(n.running[0].output.String(), "start it with --join") {
		t.Errorf("n1 ended with %d: %s", code, n.running[0].output)
	}
	start(t, n.highwater, "serve", "--node-id", "n1", "--data-dir", filepath.Join(n.dir, "n1-new"), "--http-addr", n.http[0],
		"--cluster-addr", n.cluster[0], "--log-level", "warn", "--join", "http://"+n.http[1]+",http://"+http, steady)
	is("n1", "follower")

	// A refusal includes a remedy.
	if code, text := n.run(t, "node", "add", "n2", "--instance", strings.Repeat("0", 32), "--cluster-addr", "127.0.0.1:1", endpoints); code != exitFailed ||
		!strings.Contains(text, "hint: run highwater node remove n2") {
		t.Errorf("%d %s", code, text)
	}
	// Three of four nodes are a quorum, even without the founders.
	code, text := n.run(t, "node", "remove", "n9", endpoints)
	if code != exitFailed || !strings.Contains(text, "node n9 is not a member; the members are n1, ") {
		t.Errorf("%d %s", code, text)
	}
	if got, err := holder.Renew(t.Context(), lease.RenewRequest{Resource: "kept", Token: held.Token}); err != nil || got.Token != held.Token {
		t.Errorf("%+v, %v", got, err)
	}
	fourth.cmd.Process.Kill()
	fourth.wait(t)
	eventually(t, "another node leads", func(ctx context.Context) error { // or n4 could be elected again
		_, err := holder.Get(ctx, "kept")
		return err
	})
	start(t, n.highwater, joined...) // its flags are those of its first start
	// The list can still show its health from before the kill, and the removals need its vote.
	restarted, err := client.New(client.Config{Endpoints: []string{"http://" + http}, OneAttempt: true})
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, "n4 is ready", restarted.Ready)
	is("n4", "follower")

	for id, want := range map[string]string{"n2": "removed n2\n", "n3": "removed n3\n"} {
		if code, text := n.run(t, "node", "remove", id, endpoints); code != 0 || text != want {
			t.Errorf("%d %s", code, text)
		}
	}
	if code, text := n.run(t, "node", "remove", "n4", endpoints); code != 0 || !strings.Contains(text, "n1 is the only voter") {
		t.Errorf("%d %s", code, text)
	}
}

// Two of three disks are lost, and the third node becomes a cluster of one.
func TestRecoverCommandMakesAClusterOfTheSurvivor(t *testing.T) {
	t.Parallel()
	n := newNodes(t)
	for i := range n.http {
		n.start(t, i)
	}
	n.ready(t, 0, 1, 2)
	held, err := n.client(t, 0).Acquire(t.Context(), lease.AcquireRequest{Resource: "a", Holder: "h", TTL: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, "n1 has the grant", func(ctx context.Context) error { // it can commit without n1
		if seen, err := n.client(t, 0).Cluster(ctx); err != nil || seen.LastToken != held.Token {
			return fmt.Errorf("%+v, %v", seen, err)
		}
		return nil
	})
	args := []string{"recover", "--data-dir", filepath.Join(n.dir, "n1"), "--node-id", "n1"}
	if code, text := n.run(t, args...); code != exitFailed || !strings.Contains(text, "in use by another process") {
		t.Errorf("%d %s", code, text)
	}
	for i := range n.http {
		n.running[i].cmd.Process.Kill()
		n.running[i].wait(t)
	}
	// Until the recovery, no member can be removed, and a node that has lost its disk must say so.
	n.start(t, 0)
	if err := os.RemoveAll(filepath.Join(n.dir, "n2")); err != nil {
		t.Fatal(err)
	}
	n.start(t, 1)
	const advice = "without a quorum, run highwater recover on a survivor first"
	if code := n.running[1].wait(t); code != exitFailed || !strings.Contains(n.running[1].output.String(), advice) {
		t.Errorf("n2 on an empty disk: exit code %d, want %d and the advice %q", code, exitFailed, advice)
	}
	n.kill(t, 0)

	code, text := n.run(t, args...)
	for _, want := range []string{"n1 as single-node cluster", "previously n1, n2, n3", held.Token.String(), "Leases ended: 1", "Do not recover another", "start them with --join"} {
		if code != 0 || !strings.Contains(text, want) {
			t.Fatalf("%d, without %q: %s", code, want, text)
		}
	}
	n.start(t, 0)
	n.ready(t, 0)
	if got, err := n.client(t, 0).Acquire(t.Context(), lease.AcquireRequest{Resource: "a", Holder: "h", TTL: time.Hour}); err != nil || got.Token <= held.Token {
		t.Errorf("%+v, %v", got, err)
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
	if rankView(survivor) <= rankView(empty) {
		t.Errorf("the survivor has rank %d, and the empty node %d", rankView(survivor), rankView(empty))
	}
}
