//go:build slow

package chaos

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/launcher"
	"github.com/highwater/highwater/internal/shell"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/internal/testkit/nginxtest"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

// restartCommand returns a command that kills a node and restarts it in the background. The test kills the last one.
func restartCommand(t *testing.T, c *clustertest.Cluster, i int) string {
	dir := t.TempDir()
	pidFile, serve := filepath.Join(dir, "pid"), shell.Quote(program(t))
	for _, arg := range launcher.Args(c.Cluster, i, c.Addr(i)) {
		serve += " " + shell.Quote(arg)
	}
	must(t, os.WriteFile(pidFile, fmt.Append(nil, c.Process(i).Pid()), 0o644))
	t.Cleanup(func() {
		text, err := os.ReadFile(pidFile)
		must(t, err)
		pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
		must(t, err)
		must(t, syscall.Kill(pid, syscall.SIGKILL))
		testkit.Until(t, "the node to exit", func() bool { return c.Live(context.Background(), i) != nil })
	})
	script := filepath.Join(dir, launcher.NodeID(i))
	must(t, os.WriteFile(script, fmt.Appendf(nil, "kill -9 $(cat %[1]s); sleep 1; %s & echo $! > %[1]s", shell.Quote(pidFile), serve), 0o644))
	return "sh " + shell.Quote(script)
}

func TestKillingNodesInTurnBehindNginxIsNoViolation(t *testing.T) {
	c := clustertest.Start(t, ClusterConfig{Binary: program(t)})
	args := []string{program(t), "chaos", "--json", "--duration=30s", "--endpoints", nginxtest.Start(t, c.Endpoints()...)}
	for i := range c.Size() {
		args = append(args, "--tolerate", restartCommand(t, c, i))
	}
	// A busy machine can miss the run's targets, and by chance no request may be in flight at a kill.
	for attempt := 1; ; attempt++ {
		dir := filepath.Join(t.TempDir(), "run")
		run := testbin.Command(t, nil, append(args, "--dir", dir)...)
		run.Stderr = t.Output()
		printed, err := run.Output()
		var s Summary
		if json.Unmarshal(printed, &s) != nil {
			t.Fatalf("highwater chaos returned %v and printed %q, want a summary", err, printed)
		}
		t.Logf("%+v", s.Recoveries)
		if (err != nil || len(s.Violations) > 0) && !starved(s) {
			t.Fatalf("highwater chaos returned %v with %v, want no violation", err, s.Violations)
		}
		for i := range c.Size() {
			testkit.Eventually(t, "a restarted node to outlive the run", func() error { return c.Ready(t.Context(), i) })
		}
		if left := remains(t, c.Endpoint(0), ""); len(left)+len(s.Left) > 0 {
			t.Errorf("%q remain, and the summary names %v, want nothing", left, s.Left)
		}
		file, err := os.Open(filepath.Join(dir, "history.jsonl"))
		must(t, err)
		records, err := ReadRecords(file)
		must(t, errors.Join(err, file.Close()))
		badGateway := slices.ContainsFunc(records, func(r Record) bool { return r.Status == http.StatusBadGateway })
		if badGateway && len(s.Faults) == c.Size() && len(s.Violations) == 0 {
			return
		}
		if attempt == 4 {
			t.Fatalf("the faults were %v, the violations %v and a 502 = %t, want 3 faults and a 502", s.Faults, s.Violations, badGateway)
		}
	}
}

func TestToleratedFaultRequiresAHealthyCluster(t *testing.T) {
	t.Parallel()
	c := clustertest.Start(t, ClusterConfig{Binary: program(t)})
	must(t, c.Kill(0))
	config := Config{Duration: 5 * time.Second, Dir: t.TempDir(), Endpoints: c.Endpoints(), Tolerate: []string{"true"}}
	_, err := Run(t.Context(), config)
	if err == nil || !strings.Contains(err.Error(), "requires a healthy cluster: n1") || hint.Of(err) == "" {
		t.Errorf("Run with Tolerate returned %v, want an error that names n1, with a hint", err)
	}
	config.Commands, config.Tolerate = config.Tolerate, nil
	if s, err := Run(t.Context(), config); err != nil || s.Faults["true"] == 0 || len(s.Warnings) > 0 {
		t.Errorf("Run with Commands returned %v, the faults %v and the warnings %q, want only faults", err, s.Faults, s.Warnings)
	}
}

func TestRunNamesWhatIsLeftInAClusterThatIsDown(t *testing.T) {
	t.Parallel()
	c := clustertest.Start(t, ClusterConfig{Binary: program(t), Nodes: 1})
	s, err := Run(t.Context(), Config{
		Duration: 5 * time.Second, Dir: t.TempDir(), Endpoints: c.Endpoints(), Workloads: []string{"leases", "sequences"},
		Commands: []string{fmt.Sprint("sleep 1; kill -9 ", c.Process(0).Pid())},
	})
	must(t, err)
	if len(s.Left) != sharedNames+1 || !strings.Contains(fmt.Sprint(s.Warnings), "stopped waiting") {
		t.Errorf("the summary names %v with the warnings %q, want 3 sequences, the leases and no recovery", s.Left, s.Warnings)
	}
	if len(s.Recoveries) != 1 || s.Recoveries[0].OutageMS < holdTTL.Milliseconds() || s.Recoveries[0].LeasesLost == 0 {
		t.Errorf("the faults were %+v, want one with a long outage and lost leases", s.Recoveries)
	}
}

func TestNodeThatNeverReturnsIsNotTolerated(t *testing.T) {
	t.Parallel()
	c := clustertest.Start(t, ClusterConfig{Binary: program(t)})
	s, err := Run(t.Context(), Config{
		Duration: 8 * time.Second, Dir: t.TempDir(), Endpoints: c.Endpoints(), Workloads: []string{"sequences"}, Clients: 1,
		Tolerate: []string{fmt.Sprint("kill -9 ", c.Process(0).Pid())},
	})
	if got := fmt.Sprint(s.Violations); err != nil || !strings.Contains(got, "recovery: the cluster did not recover") {
		t.Errorf("Run returned %v and the violations %s, want one of recovery", err, got)
	}
}

func TestLastCommandFinishesItsRepair(t *testing.T) {
	t.Parallel()
	c := clustertest.Start(t, ClusterConfig{Binary: program(t)})
	command := fmt.Sprintf("kill -STOP %d && sleep 18 && kill -CONT %[1]d", c.Process(0).Pid())
	s, err := Run(t.Context(), Config{
		Duration: 8 * time.Second, Dir: t.TempDir(), Endpoints: c.Endpoints(), Workloads: []string{"sequences"}, Clients: 1,
		Tolerate: []string{command},
	})
	if err != nil || s.Faults[command] != 1 || len(s.Violations) > 0 {
		t.Errorf("Run returned %v, the faults %v and the violations %v, want only one fault", err, s.Faults, s.Violations)
	}
}
