//go:build slow

package mutants

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/chaos"
	"github.com/highwater/highwater/internal/plant"
	"github.com/highwater/highwater/internal/testkit"
)

// hunts says, for each bug in plant.Chaos, how to run chaos and which checks may report the bug.
var hunts = map[string]struct{ faults, workloads, checks string }{
	"reissue a token":            {"transfer", "leases,queues", "I1"},
	"grant twice":                {"transfer", "leases", "I2"},
	"end a lease early":          {"transfer", "register,leases", "I2 I4"},
	"keep a lease for ever":      {"transfer", "leases", "I5"},
	"replay a dead grant":        {"transfer", "retries", "I6"},
	"lose an acknowledged grant": {"kill_all", "leases", "I1 I2 I3 I4 I6"},
	"let a late write through":   {"transfer", "register", "I7"},
	"jump the queue":             {"transfer", "queues", "queue"},
	"forget a lock delay":        {"transfer", "leases", "I2"},
	"pass a waiter over":         {"transfer", "queues", "queue"},
	"ignore a revocation":        {"transfer", "revocations", "I6"},
	"drop an event":              {"transfer", "events", "events"},
	"cancel a context late":      {"transfer", "holds", "hold"},
}

// build returns the program with all bugs planted.
func build(t *testing.T) string {
	t.Helper()
	dir, overlay := t.TempDir(), plant.Overlay{}
	testkit.Must(t, overlay.Plant(testkit.Path("."), plant.Chaos))
	flag, err := overlay.Write(dir)
	testkit.Must(t, err)
	program := filepath.Join(dir, "highwater")
	testkit.Run(t, exec.Command("go", "build", "-C", testkit.Path("cmd/highwater"), "-buildvcs=false", "-ldflags=-w", flag, "-o", program))
	return program
}

func TestMutantsAreFoundByChaos(t *testing.T) {
	testkit.SkipIfShort(t, "runs chaos once for each mutant")
	program := build(t)
	for _, name := range plant.Names(plant.Chaos) {
		m := hunts[name]
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var s chaos.Summary
			// Most are found in the shortest run. A busy machine needs longer.
			for attempt, duration := range []string{"6s", "15s", "30s", "60s"} {
				run := exec.Command(program, "chaos", "--json", "--duration", duration, "--seed", fmt.Sprint(attempt+1),
					"--dir", filepath.Join(t.TempDir(), "run"), "--faults", m.faults, "--workloads", m.workloads)
				run.Env, run.Stderr = append(os.Environ(), plant.Variable+"="+name), t.Output()
				printed, err := run.Output()
				if json.Unmarshal(printed, &s) != nil {
					t.Logf("no summary: %v", err)
					continue
				}
				for _, v := range s.Violations {
					if slices.Contains(strings.Fields(m.checks), v.Invariant) && run.ProcessState.ExitCode() == 1 {
						t.Logf("found within %s as %s: %s", duration, v.Invariant, v.Detail)
						return
					}
				}
			}
			t.Errorf("chaos reported %v, want a violation of one of: %s", s.Violations, m.checks)
		})
	}
}
