package main

import (
	"bytes"
	"encoding/json/v2"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// Three empty nodes form one cluster even if the last starts much later, and return after all are killed.
func TestServeInAnyOrder(t *testing.T) {
	t.Parallel()
	n := newNodes(t)
	n.start(2, 0)
	// The API is up before the cluster has formed, and reports that.
	for _, i := range []int{0, 2} {
		testkit.Eventually(t, nodeID(i)+" answers", func() error {
			cluster, err := n.client(i).Cluster(t.Context())
			if err == nil && (cluster.Leader != "" || cluster.Node != nodeID(i)) {
				t.Errorf("%s says %+v before there can be a cluster", nodeID(i), cluster)
			}
			return err
		})
		if err := n.client(i).Ready(t.Context()); !errors.Is(err, lease.ErrNoLeader) {
			t.Errorf("%s: ready = %v, want no-leader", nodeID(i), err)
		}
	}
	n.start(1)
	n.AwaitReady(0, 1, 2)

	ids := map[string]bool{}
	for i := range n.Size() {
		cluster, err := n.client(i).Cluster(t.Context())
		must(t, err)
		ids[cluster.ClusterID] = true
	}
	if len(ids) != 1 || ids[""] {
		t.Errorf("cluster IDs %v, want one", ids)
	}
	before, err := n.client(0).Acquire(t.Context(), lease.AcquireRequest{Resource: "a", Holder: "A", TTL: time.Minute})
	must(t, err)

	n.kill(0, 1, 2)
	n.start(0, 1, 2)
	n.AwaitReady(0, 1, 2)
	held, err := n.client(1).Get(t.Context(), "a")
	if err != nil || held.Token != before.Token {
		t.Errorf("after the restart: %+v, %v; want token %d", held, err, before.Token)
	}
	after, err := n.client(2).Acquire(t.Context(), lease.AcquireRequest{Resource: "b", Holder: "B", TTL: time.Minute})
	if err != nil || after.Token <= before.Token {
		t.Errorf("after the restart: token %d, %v; want one above %d", after.Token, err, before.Token)
	}
}

// A lease survives kill -9 of the leader right after its grant, with the same token.
func TestKillLeaderKeepsTheLeaseAndToken(t *testing.T) {
	t.Parallel()
	n := startNodes(t)
	leader := n.AwaitLeader()
	granted, err := n.client(leader).Acquire(t.Context(), lease.AcquireRequest{Resource: "a", Holder: "A", TTL: time.Minute})
	must(t, err)
	n.kill(leader)

	other := (leader + 1) % 3
	held, err := n.client(other).Get(t.Context(), "a")
	if err != nil || held.Token != granted.Token {
		t.Errorf("after the election: %+v, %v; want token %d", held, err, granted.Token)
	}
	if _, err := n.client(other).Acquire(t.Context(), lease.AcquireRequest{Resource: "a", Holder: "B"}); !errors.Is(err, lease.ErrLeaseHeld) {
		t.Errorf("acquired by another: %v, want lease-held", err)
	}
}

// On SIGTERM, the leader transfers leadership and exits with code 0. The election timeout is longer than a request
// waits for a leader, so a request that succeeds right afterwards shows that no election was needed.
func TestTerminateHandsOver(t *testing.T) {
	t.Parallel()
	n := startNodes(t, "--raft-timeout", "4s", "--leader-wait", "1s")
	leader := n.AwaitLeader()
	other := (leader + 1) % 3
	testkit.Eventually(t, "the followers have what the leader has", func() error {
		cluster, err := n.client(leader).Cluster(t.Context())
		if err != nil {
			return err
		}
		for _, node := range cluster.Nodes {
			if !node.Healthy || node.Lag > 0 {
				return fmt.Errorf("%s is unhealthy or behind: %+v", node.ID, node)
			}
		}
		return nil
	})
	must(t, n.Process(leader).Signal(syscall.SIGTERM))
	if code := n.awaitExit(leader); code != exitDone {
		t.Errorf("exit code %d, want %d", code, exitDone)
	}
	if _, err := n.client(other).Acquire(t.Context(), lease.AcquireRequest{Resource: "a", Holder: "A"}); err != nil {
		t.Errorf("after the hand-over: %v", err)
	}
	if seen, err := n.client(other).Cluster(t.Context()); err != nil || seen.Leader == "" || seen.Leader == nodeID(leader) {
		t.Errorf("%s takes %q for the leader (%v), want a successor of %s", nodeID(other), seen.Leader, err, nodeID(leader))
	}
}

// A second process on the same data directory is refused with the path, and the first continues.
func TestSecondProcessOnADataDirectoryIsRefused(t *testing.T) {
	t.Parallel()
	n := newNodes(t)
	n.start(0)
	testkit.Eventually(t, "n1 answers", func() error {
		_, err := n.client(0).Cluster(t.Context())
		return err
	})
	second := start(t, "serve", "--node-id=n1", "--data-dir", n.DataDir(0),
		"--http-addr", testkit.FreeAddr(t), "--cluster-addr", testkit.FreeAddr(t))
	if code := second.Wait(t); code != exitFailed {
		t.Errorf("exit code %d, want %d", code, exitFailed)
	}
	if dir := n.DataDir(0); !strings.Contains(second.Output.String(), dir) {
		t.Errorf("the path %s is not named", dir)
	}
	if _, err := n.client(0).Cluster(t.Context()); err != nil {
		t.Errorf("the first one: %v", err)
	}
}

// The error for a port in use names the port and the flag that changes it.
func TestBusyPortsAreNamedWithTheirFlag(t *testing.T) {
	busy, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer busy.Close()
	addr := busy.Addr().String()
	port := busy.Addr().(*net.TCPAddr).Port
	for _, test := range []struct {
		args []string
		says []string
	}{
		{[]string{"serve", "--node-id", "n1", "--data-dir", t.TempDir(), "--http-addr", addr, "--cluster-addr", testkit.FreeAddr(t)}, []string{"--http-addr", addr, "is already running"}},
		{[]string{"serve", "--node-id", "n1", "--data-dir", t.TempDir(), "--http-addr", testkit.FreeAddr(t), "--cluster-addr", addr}, []string{"--cluster-addr", addr}},
		{[]string{"dev", "--port", fmt.Sprint(port)}, []string{"--port", fmt.Sprint(port)}},
	} {
		var stdout, stderr bytes.Buffer
		if code := run(t.Context(), test.args, &stdout, &stderr); code != exitFailed {
			t.Errorf("%v: exit code %d, want %d", test.args, code, exitFailed)
		}
		last := strings.TrimSpace(stderr.String())
		last = last[strings.LastIndex(last, "\nhighwater: ")+1:]
		for _, says := range test.says {
			if !strings.Contains(last, says) {
				t.Errorf("%v: it says %q, want %q in it", test.args[0], last, says)
			}
		}
	}
}

// With a JSON log, the reason for a failed start is in the log, and nothing else is printed.
func TestRefusedStartInJSON(t *testing.T) {
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "file"), nil, 0o600))
	var out bytes.Buffer
	code := run(t.Context(), []string{"serve", "--node-id", "n1", "--data-dir", filepath.Join(dir, "file"),
		"--http-addr", testkit.FreeAddr(t), "--cluster-addr", testkit.FreeAddr(t), "--log-format", "json"}, &out, &out)
	if code != exitFailed {
		t.Errorf("exit code %d", code)
	}
	var last struct {
		Level string `json:"@level"`
		Error string `json:"error"`
	}
	for line := range strings.Lines(out.String()) {
		if err := json.Unmarshal([]byte(line), &last); err != nil {
			t.Errorf("%q: %v", line, err)
		}
	}
	if last.Level != "error" || !strings.Contains(last.Error, "--data-dir") {
		t.Errorf("the log ends with %+v", last)
	}
}

func TestHealthWaitsForANodeThatIsStarting(t *testing.T) {
	t.Parallel()
	n := newNodes(t)
	at := n.at(0)
	expect(t, exitNoLeader, "add --wait", "health", at)
	expect(t, exitNoLeader, "refused", "health", "--wait=1ms", at)
	waiting := start(t, "health", "--wait=1m", at)
	n.start(0, 1, 2)
	if code := waiting.Wait(t); code != exitDone {
		t.Errorf("health --wait: exit code %d, want 0: %s", code, waiting.Output)
	}
}
