package chaos

import (
	"encoding/json/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
)

// broken runs a cluster under faults, and fails the test on any violation.
func broken(t *testing.T, config Config) Summary {
	t.Helper()
	dir, err := os.MkdirTemp("", "highwater-chaos-")
	must(t, err)
	config.Binary, config.Dir, config.Note = program(t), dir, func(s string) { t.Log(s) }
	s, err := Run(t.Context(), config)
	if err == nil && starved(s) {
		t.Logf("repeating the run: the machine stalled for %d ms, with %v", s.StalledMS, s.Violations)
		must(t, os.RemoveAll(dir))
		must(t, os.Mkdir(dir, 0o700))
		s, err = Run(t.Context(), config)
	}
	for _, v := range s.Violations {
		t.Error(v)
	}
	for _, why := range s.Inconclusive {
		t.Error("inconclusive:", why)
	}
	if err != nil || t.Failed() {
		t.Fatalf("Run returned %d violations and %v, want neither; see %s", len(s.Violations), err, dir)
	}
	t.Logf("%d managed leases, %d events; the machine stalled for %d ms", s.Holds, s.Events, s.StalledMS)
	must(t, os.RemoveAll(dir))
	return s
}

// starved reports whether a run was inconclusive or only missed its progress targets, on a machine that stalled.
func starved(s Summary) bool {
	unsafe := func(v Violation) bool { return v.Invariant != "least" && v.Invariant != "recovery" }
	return s.StalledMS > 0 && len(s.Violations)+len(s.Inconclusive) > 0 && !slices.ContainsFunc(s.Violations, unsafe)
}

// Grants pause for a second after every restart of all nodes, which is longer than the time between two faults.
func TestNextFaultWaitsUntilGrantsResume(t *testing.T) {
	mostlyWaits(t)
	broken(t, Config{Seed: 4, Duration: 12 * time.Second, Faults: []string{"kill_all"}, Workloads: []string{"leases"}})
}

// The command gives its nodes small disks even without root.
func TestCommandAsAnUnprivilegedUser(t *testing.T) {
	heavy(t) // not parallel: its mount namespace would keep the disks of other tests mounted
	dir := t.TempDir()
	self := filepath.Join(dir, "highwater") // the build cache may be private
	must(t, output("install", "-m", "755", program(t), self))
	command := exec.CommandContext(t.Context(), self, "chaos", "--json", "--seed", "7", "--duration", "10s", "--faults", "disk_full,kill_leader", "--dir", "run")
	command.Dir = dir
	if os.Geteuid() == 0 {
		const nobody = 65534
		must(t, os.Chmod(filepath.Dir(dir), 0o755))
		must(t, os.Chown(dir, nobody, nobody))
		command.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	}
	out := testkit.Run(t, command)
	var s Summary
	must(t, json.Unmarshal([]byte(out), &s))
	if s.Seed != 7 || s.Grants == 0 || s.Faults["disk_full"] == 0 || s.Faults["kill_leader"] == 0 || s.Violations == nil {
		t.Errorf("highwater chaos printed %s, want seed 7, grants, both faults and a list of violations", out)
	}
}
