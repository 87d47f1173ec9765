package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/lease"
)

func TestRebuildFromBackupNeverServesAnEmptyCluster(t *testing.T) {
	t.Parallel()
	n := startNodes(t, "--raft-timeout=1s")
	backup, first := filepath.Join(t.TempDir(), "backup"), n.at(0)
	expect(t, exitDone, "1000", "sequence", "start", "invoices", "1000", first)
	expect(t, exitDone, "intact", "snapshot", "save", backup, first)
	request := lease.AcquireRequest{Resource: "a", Holder: "h", TTL: time.Hour}
	lost, err := n.client(0).Acquire(t.Context(), request)
	must(t, err)
	n.kill(0, 1, 2)

	rebuild := func(file string) []string {
		return []string{"recover", "--no-pause", "--yes", "--node-id=n1", "--data-dir", n.DataDir(0), "--from-backup", file}
	}
	expect(t, exitFailed, "must be empty", rebuild(backup)...)
	expect(t, exitDone, "has entries", "recover", "--node-id=n1", "--data-dir", n.DataDir(0), "--dry-run")

	must(t, errors.Join(n.Wipe(0), n.Wipe(1), n.Wipe(2)))
	for _, leftover := range []string{"lost+found", filepath.Join(stagingDir, "wal", "partial")} {
		must(t, os.MkdirAll(filepath.Join(n.DataDir(0), leftover), 0o700))
	}
	issuerKeys := filepath.Join(n.DataDir(0), "issuer-keys.json")
	must(t, os.WriteFile(issuerKeys, []byte("copied"), 0o600))
	expect(t, exitFailed, command(t), rebuild(command(t))...) // not a backup
	expect(t, exitUsage, "--dry-run", append(rebuild(backup), "--dry-run")...)
	expect(t, exitDone, "frozen: invoices", rebuild(backup)...)
	if kept, err := os.ReadFile(issuerKeys); string(kept) != "copied" {
		t.Errorf("the issuers' keys are now %q, %v", kept, err)
	}

	for i := range n.Size() {
		n.startWith(i, "--join="+strings.Join(n.Endpoints(), ","))
	}
	n.AwaitReady(0)
	expect(t, exitFailed, "frozen", "next", "invoices", first)
	if got, err := n.client(0).Acquire(t.Context(), request); err != nil || got.Token <= lost.Token {
		t.Errorf("after token %d: %+v, %v", lost.Token, got, err)
	}
	n.AwaitReady(1, 2)
	n.kill(0)
	n.start(0) // the others must know its real address
	n.AwaitReady(0)
}

func TestRebuildFromBackupStopsTheLostNodesAndKeepsTheirLeases(t *testing.T) {
	t.Parallel()
	n := startNodes(t, "--raft-timeout=1s")
	backup, third := filepath.Join(t.TempDir(), "backup"), n.at(2)
	expect(t, exitDone, "", "acquire", "job", "--ttl=1h", third)
	expect(t, exitDone, "intact", "snapshot", "save", backup, third)
	n.kill(0, 1, 2)
	must(t, n.Wipe(2))
	printed := expect(t, exitDone, "Rebuilt n3", "recover", "--yes", "--node-id=n3", "--data-dir", n.DataDir(2), "--from-backup", backup)
	_, old, _ := strings.Cut(printed, "HIGHWATER_REPLACES=")
	n.startWith(2, "--replaces", old[:min(len(old), 32)])
	expect(t, exitDone, "cannot be renewed, and the last is over in 59m", "finish-recovery", "--yes", "--resume", third)
	expect(t, exitBusy, "held by", "acquire", "job", third)
	for i := range 2 {
		n.start(i)
		if code := n.awaitExit(i); code != exitFailed {
			t.Errorf("%s exited with %d, want %d", nodeID(i), code, exitFailed)
		}
		n.awaitLog(i, "keep this node's data")
	}
	expect(t, exitDone, "", "revoke", "job", third)
	expect(t, exitDone, "", "acquire", "job", third)
}

func TestRepeatedRecoverStillPrintsTheOriginalCluster(t *testing.T) {
	t.Parallel()
	n, _ := startAlone(t)
	view, err := n.View(t.Context(), 0)
	must(t, err)
	n.kill(0)
	command := []string{"recover", "--yes", "--node-id=n1", "--data-dir", n.DataDir(0)}
	expect(t, exitDone, "HIGHWATER_REPLACES="+view.ClusterID+"\n", command...)
	expect(t, exitDone, "HIGHWATER_REPLACES="+view.ClusterID+",", command...)
	expect(t, exitDone, `"replaces":["`+view.ClusterID+`",`, append(command, "--json")...)
}

func TestRebuildWithoutABackupStartsPausedAndIsJoined(t *testing.T) {
	t.Parallel()
	n := startNodes(t, "--raft-timeout=1s")
	n.kill(0, 1, 2)
	create := []string{"recover", "--without-backup", "--node-id=n1", "--data-dir", n.DataDir(0), "--token-floor"}
	floor := lease.AutoFloor(time.Now().Add(time.Hour).Unix())
	expect(t, exitFailed, "must be empty", append(create, "auto")...)
	expect(t, exitUsage, "--no-pause", append(create, "auto", "--no-pause")...)
	must(t, errors.Join(n.Wipe(0), n.Wipe(1), n.Wipe(2)))
	expect(t, exitDone, "above "+floor.String(), append(create, floor.String())...)
	for i := range n.Size() {
		n.startWith(i, "--formed", "--join="+strings.Join(n.Endpoints(), ","))
	}
	n.AwaitReady(0)
	expect(t, exitDone, "paused", "status", n.at(0))
	expect(t, exitDone, "resumed n1", "resume", "--yes", n.at(0))
	n.AwaitReady(1, 2)
}
