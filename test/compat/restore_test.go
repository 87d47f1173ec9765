package compat

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

// lastWithBlocks is v0.17.0, in which a restore ends the leases, and blocks their resources with minimum holds.
const lastWithBlocks = "27f73b5"

// wantExit runs a command against an endpoint, and checks its exit code and a part of its output.
func wantExit(t *testing.T, binary, endpoint, line string, code int, want string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), binary, strings.Fields(line)...)
	cmd.Env = []string{"PATH=/usr/bin:/bin", "HIGHWATER_ENDPOINTS=" + endpoint}
	if out, _ := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != code || !strings.Contains(string(out), want) {
		t.Errorf("%s: %v, want code %d and %q in: %s", line, cmd.ProcessState, code, want, out)
	}
}

func TestRestoreWaitsForTheLastUpgrade(t *testing.T) {
	t.Parallel()
	old, current := testbin.ReleasedAt(t, lastWithBlocks), testbin.Current(t)
	s := server{clustertest.Start(t, clustertest.Config{Binary: old, Nodes: 3}), t}
	upgrade := func(i int) {
		must(t, s.Kill(i))
		s.Use(i, current)
		must(t, s.Start(i))
		s.AwaitReady(0, 1, 2)
	}
	lead := func(node string) {
		testkit.Eventually(t, node+" to lead", func() error {
			_, err := s.Client().MoveLeader(t.Context(), node)
			return err
		})
	}
	token, backup := s.cli(old, "acquire", "job", "--ttl", "1h"), filepath.Join(t.TempDir(), "backup")
	s.cli(old, "snapshot", "save", backup)
	restore := "snapshot restore --yes " + backup
	const refusal = "requires feature level 5, but the cluster is at 4: "

	upgrade(0)
	upgrade(1)
	lead("n1")
	testkit.Until(t, "n1 has polled the upgraded n2", func() bool {
		return strings.Count(s.cli(current, "node", "list"), "v0.17.0") == 1
	})
	wantExit(t, old, s.Endpoint(2), restore, 1, refusal+"n3 runs v0.17.0") // an old follower forwards it unchecked
	lead("n3")
	wantExit(t, current, s.Endpoint(0), restore, 1, "n3 runs v0.17.0")
	s.cli(old, "renew", "job", "--token", token)

	upgrade(2)
	s.awaitNewestLevel()
	wantExit(t, old, s.Endpoint(2), restore, 0, "restored")
	wantExit(t, current, s.Endpoint(0), "get job", 0, "restored: cannot be renewed")
}

func TestReleasedCommandsUseRestoredLeases(t *testing.T) {
	t.Parallel()
	old := testbin.ReleasedAt(t, lastWithBlocks)
	s := serve(t, testbin.Current(t))
	reserved, held := s.cli(old, "acquire", "reserved", "--ttl", "1h"), s.cli(old, "acquire", "held", "--ttl", "24h")
	backup, at := filepath.Join(t.TempDir(), "backup"), s.Endpoint(0)
	const once = "lock nightly --once today --wait 1m "
	wantExit(t, old, at, once+"true", 0, "")
	s.cli(old, "snapshot", "save", backup)
	s.cli(old, "snapshot", "restore", backup, "--yes")

	wantExit(t, old, at, "lock reserved --replacing "+reserved+" echo ran", 0, "ran")
	wantExit(t, old, at, once+"false", 0, "skipped")
	wantExit(t, old, at, "token "+held, 0, "current")
	wantExit(t, old, at, "renew held --token "+held, 76, "restored")
	wantExit(t, old, at, "acquire held", 75, "held by")
	s.cli(old, "release", "held", "--token", held)
	wantAbove(t, s.cli(old, "acquire", "held"), held)
}

func TestReleasedBlocksLastAfterTheUpgrade(t *testing.T) {
	t.Parallel()
	old, current := testbin.ReleasedAt(t, lastWithBlocks), testbin.Current(t)
	s := serve(t, old)
	backup, at := filepath.Join(t.TempDir(), "backup"), s.Endpoint(0)
	s.cli(old, "acquire", "recovered", "--ttl", "1h") // this block is in a snapshot, and the other in the log
	must(t, s.Kill(0))
	output(t, old, "recover", "--no-pause", "--yes", "--node-id", "n1", "--data-dir", s.DataDir(0))
	must(t, s.Start(0))
	s.AwaitReady(0)
	s.cli(old, "acquire", "restored", "--ttl", "1h")
	s.cli(old, "snapshot", "save", backup)
	s.cli(old, "snapshot", "restore", backup, "--yes")

	s.restart(current)
	s.awaitNewestLevel()
	for _, name := range []string{"recovered", "restored"} {
		wantExit(t, current, at, "acquire "+name, 75, "minimum hold")
		s.cli(current, "revoke", name)
		s.cli(current, "acquire", name)
	}
}

func TestRecoverRaisesTheLevelOfAReleasedNode(t *testing.T) {
	t.Parallel()
	old, current := testbin.ReleasedAt(t, lastWithBlocks), testbin.Current(t)
	s := serve(t, old)
	token := s.cli(old, "acquire", "job", "--ttl", "1h")
	must(t, s.Kill(0))
	output(t, current, "recover", "--no-pause", "--yes", "--node-id", "n1", "--data-dir", s.DataDir(0))
	s.Use(0, current)
	must(t, s.Start(0))
	s.AwaitReady(0)
	wantExit(t, current, s.Endpoint(0), "get job", 0, "restored: cannot be renewed")
	wantExit(t, current, s.Endpoint(0), "lock job --replacing "+token+" echo ran", 0, "ran")
}
