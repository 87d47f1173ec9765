//go:build slow

package chaos

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
)

// This test injects every kind of fault into real nodes.
func TestRunBreaksNoInvariant(t *testing.T) {
	mostlyWaits(t)
	s := broken(t, Config{Seed: 7, Duration: time.Duration(size(40, 600)) * time.Second})
	// A slow machine gets through fewer faults, and continues with the remaining kinds.
	for seed := uint64(1); len(s.Faults) < size(8, 15); seed++ {
		if seed > 10 {
			t.Fatalf("only these faults: %v", s.Faults)
		}
		left := slices.DeleteFunc(Faults(), func(kind string) bool { return s.Faults[kind] > 0 })
		maps.Copy(s.Faults, broken(t, Config{Seed: seed, Duration: 20 * time.Second, Faults: left}).Faults)
	}
}

// TestRunOnBolt injects the faults that involve the log store.
func TestRunOnBolt(t *testing.T) {
	mostlyWaits(t)
	broken(t, Config{Seed: 7, Duration: time.Duration(size(20, 300)) * time.Second, LogStore: "bolt",
		Faults: []string{"kill_leader", "kill_all", "pause", "restart", "corrupt_file", "replace_node"}})
}

// TestRunInNamespaces cuts, drops and duplicates packets between nodes with their own addresses.
func TestRunInNamespaces(t *testing.T) {
	mostlyWaits(t)
	if os.Geteuid() != 0 {
		t.Skip("network namespaces need root")
	}
	broken(t, Config{Seed: 7, Duration: time.Duration(size(20, 300)) * time.Second, Namespaces: true,
		Faults: []string{"partition_halves", "partition_leader", "partition_one_way", "partition_bridge", "partition_flapping", "loss", "duplication"}})
}

// This test injects each fault that leaves the cluster running slowly or without a spare node.
func TestRunDegradedBreaksNoInvariant(t *testing.T) {
	mostlyWaits(t)
	if os.Geteuid() != 0 {
		t.Skip("slow disks need root")
	}
	left := []string{"disk_slow", "thin_link", "transfer_degraded", "blocked_stderr"}
	// A slow machine gets through fewer faults, and continues with the remaining kinds.
	for seed := uint64(1); len(left) > 0; seed++ {
		if seed > 10 {
			t.Fatalf("never injected: %v", left)
		}
		s := broken(t, Config{Seed: seed, Duration: time.Duration(size(15, 300)) * time.Second, Faults: left})
		left = slices.DeleteFunc(left, func(kind string) bool { return s.Faults[kind] > 0 })
	}
}

// The nodes keep running, but reach each other only through the starved process.
func TestStarvedRunDoesNotBlameTheCluster(t *testing.T) {
	mostlyWaits(t)
	dir := t.TempDir()
	log := filepath.Join(dir, "log")
	if os.Geteuid() != 0 {
		t.Skip("without root, the command runs in a child process")
	}
	p, err := StartProcess(program(t), log, "chaos", "--duration=15s", "--seed=1", "--faults=kill_leader",
		"--workloads=sequences", "--clients=2", "--dir", filepath.Join(dir, "run"))
	must(t, err)
	printed := func() string {
		text, err := os.ReadFile(log)
		must(t, err)
		return string(text)
	}
	testkit.Until(t, "the first fault", func() bool { return strings.Contains(printed(), "kill_leader") || !p.Running() })
	// A starved process takes long to exit, so it runs freely once it has reported a fault without a recovery.
	gaveUp := func() bool {
		text := printed()
		return strings.Count(text, "kill_leader:") > strings.Count(text, "; recovered in")
	}
	for end := time.Now().Add(3 * time.Minute); p.Running() && !gaveUp() && time.Now().Before(end); {
		_ = p.Signal(syscall.SIGSTOP) // it may have exited
		time.Sleep(1500 * time.Millisecond)
		_ = p.Signal(syscall.SIGCONT)
		time.Sleep(5 * time.Millisecond)
	}
	<-p.Done()
	if code := p.ExitCode(); code != 75 || !strings.Contains(printed(), "inconclusive: the chaos process was starved") {
		t.Errorf("highwater chaos exited with %d, want 75 and the starvation in:\n%s", code, printed())
	}
}
