package compat

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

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

func TestReleasedCommandsUseRestoredLeases(t *testing.T) {
	t.Parallel()
	old := testbin.Oldest(t)
	s := serve(t, testbin.Current(t))
	reserved, held := s.cli(old, "acquire", "reserved", "--ttl", "1h"), s.cli(old, "acquire", "held", "--ttl", "24h")
	backup, at := filepath.Join(t.TempDir(), "backup"), s.Endpoint(0)
	const once = "lock nightly --once today --wait 1m "
	wantExit(t, old, at, once+"true", 0, "")
	s.cli(old, "snapshot", "save", backup)
	s.cli(old, "snapshot", "restore", backup, "--yes")

	wantExit(t, old, at, "lock reserved --replacing "+reserved+" echo ran", 0, "ran")
	wantExit(t, old, at, once+"false", 0, "skipped")
	wantExit(t, old, at, "token "+held, 0, "cannot be renewed")
	wantExit(t, old, at, "renew held --token "+held, 76, "restored")
	wantExit(t, old, at, "acquire held", 75, "held by")
	s.cli(old, "release", "held", "--token", held)
	wantAbove(t, s.cli(old, "acquire", "held"), held)
}

// loadBlocks returns a node of this checkout, not started, on a data directory of feature level 4. The resources "recovered" and
// "restored" are blocked there, and "job" is held.
func loadBlocks(t *testing.T, commit string) server {
	dir := testbin.Stored(t, "blocks", commit, func(old, dir string) {
		s, backup := serve(t, old), filepath.Join(t.TempDir(), "backup")
		s.cli(old, "acquire", "recovered", "--ttl", "1h") // this block is in a snapshot, and the other in the log
		must(t, s.Kill(0))
		output(t, old, "recover", "--no-pause", "--yes", "--node-id", "n1", "--data-dir", s.DataDir(0))
		must(t, s.Start(0))
		s.AwaitReady(0)
		s.cli(old, "acquire", "restored", "--ttl", "1h")
		s.cli(old, "snapshot", "save", backup)
		s.cli(old, "snapshot", "restore", backup, "--yes")
		s.cli(old, "acquire", "job", "--ttl", "1h")
		must(t, s.Kill(0))
		must(t, os.Rename(s.DataDir(0), filepath.Join(dir, filepath.Base(s.DataDir(0)))))
	})
	return server{clustertest.New(t, clustertest.Config{Nodes: 1, Dir: dir}), t}
}

func TestStoredBlocksOfAReleaseLastAfterTheUpgrade(t *testing.T) {
	t.Parallel()
	testbin.Each(t, []string{lastWithBlocks}, func(t *testing.T, commit string) {
		s, current := loadBlocks(t, commit), testbin.Current(t)
		must(t, s.Start(0))
		s.AwaitReady(0)
		s.awaitNewestLevel()
		for _, name := range []string{"recovered", "restored"} {
			wantExit(t, current, s.Endpoint(0), "acquire "+name, 75, "minimum hold")
			s.cli(current, "revoke", name)
			s.cli(current, "acquire", name)
		}
	})
}

func TestRecoverRaisesTheLevelOfAnOlderDataDirectory(t *testing.T) {
	t.Parallel()
	s, current := loadBlocks(t, lastWithBlocks), testbin.Current(t)
	output(t, current, "recover", "--no-pause", "--yes", "--node-id", "n1", "--data-dir", s.DataDir(0))
	must(t, s.Start(0))
	s.AwaitReady(0)
	wantExit(t, current, s.Endpoint(0), "get job", 0, "restored: cannot be renewed")
}
