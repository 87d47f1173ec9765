package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/lease"
)

func TestRebuildFromBackupNeverServesAnEmptyCluster(t *testing.T) {
	t.Parallel()
	n := newNodes(t, "--raft-timeout=1s")
	for i := range n.http {
		n.start(t, i)
	}
	n.ready(t, 0, 1, 2)
	backup, first := filepath.Join(n.dir, "backup"), "--endpoints=http://"+n.http[0]
	n.must(t, exitDone, "1000", "sequence", "start", "invoices", "1000", first)
	n.must(t, exitDone, "intact", "snapshot", "save", backup, first)
	request := lease.AcquireRequest{Resource: "a", Holder: "h", TTL: time.Hour}
	lost, err := n.client(t, 0).Acquire(t.Context(), request)
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range n.running {
		p.cmd.Process.Kill()
		p.wait(t)
	}

	rebuild := func(file string) []string {
		return []string{"recover", "--node-id=n1", "--data-dir", filepath.Join(n.dir, "n1"), "--from-backup", file}
	}
	n.must(t, exitFailed, "must be empty", rebuild(backup)...)
	n.must(t, exitDone, "has entries", "recover", "--node-id=n1", "--data-dir", filepath.Join(n.dir, "n1"), "--dry-run")

	n.dir = t.TempDir()
	for _, leftover := range []string{"lost+found", filepath.Join(stagingDir, "wal", "partial")} {
		if err := os.MkdirAll(filepath.Join(n.dir, "n1", leftover), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	issuerKeys := filepath.Join(n.dir, "n1", "issuer-keys.json")
	if err := os.WriteFile(issuerKeys, []byte("copied"), 0o600); err != nil {
		t.Fatal(err)
	}
	n.must(t, exitFailed, n.highwater, rebuild(n.highwater)...) // not a backup
	n.must(t, exitUsage, "--dry-run", append(rebuild(backup), "--dry-run")...)
	n.must(t, exitDone, "frozen: invoices", rebuild(backup)...)
	if kept, err := os.ReadFile(issuerKeys); string(kept) != "copied" {
		t.Errorf("the issuers' keys are now %q, %v", kept, err)
	}

	n.flags = append(n.flags, "--join=http://"+strings.Join(n.http[:], ",http://"))
	for i := range n.http {
		n.start(t, i)
	}
	n.ready(t, 0)
	n.must(t, exitFailed, "frozen", "next", "invoices", first)
	if got, err := n.client(t, 0).Acquire(t.Context(), request); err != nil || got.Token <= lost.Token {
		t.Errorf("after token %d: %+v, %v", lost.Token, got, err)
	}
	n.ready(t, 1, 2)
	n.running[0].cmd.Process.Kill()
	n.running[0].wait(t)
	n.start(t, 0) // the others must know its real address
	n.ready(t, 0)
}
