//go:build slow

package mutants

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/chaos"
	"github.com/highwater/highwater/internal/plant"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/internal/testkit/nginxtest"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

// runThrough runs highwater chaos against an endpoint, and returns its summary.
func runThrough(t *testing.T, endpoint string, flags ...string) (s chaos.Summary) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "run")
	args := []string{testbin.Current(t), "chaos", "--json", "--endpoints", endpoint, "--dir", dir}
	run := testbin.Command(t, nil, append(args, flags...)...)
	run.Stderr = t.Output()
	printed, err := run.Output()
	if json.Unmarshal(printed, &s) != nil {
		t.Fatalf("highwater chaos returned %v and printed %q, want a summary", err, printed)
	}
	want := min(1, len(s.Violations))
	if len(s.Inconclusive) > 0 {
		want = 75
	}
	if code := run.ProcessState.ExitCode(); code != want {
		t.Errorf("highwater chaos exited with %d after %d violations, want %d", code, len(s.Violations), want)
	}
	return s
}

func reports(found []chaos.Violation, invariant, text string) bool {
	return slices.ContainsFunc(found, func(v chaos.Violation) bool {
		return v.Invariant == invariant && strings.Contains(v.Detail, text)
	})
}

func TestRepeatedTokenIsFoundThroughABalancer(t *testing.T) {
	t.Setenv(plant.Variable, "reissue a token")
	c := clustertest.Start(t, clustertest.Config{Binary: build(t)})
	endpoint := nginxtest.Start(t, c.Endpoints()...)
	var s chaos.Summary
	for _, duration := range []string{"6s", "30s"} { // a busy machine needs longer
		if s = runThrough(t, endpoint, "--duration", duration, "--workloads=leases,queues"); reports(s.Violations, "I1", "twice") {
			return
		}
	}
	t.Errorf("chaos reported %v, want a token that was issued twice", s.Violations)
}

func TestTwoClustersBehindOneAddressAreFound(t *testing.T) {
	a, b := clustertest.Start(t, clustertest.Config{}), clustertest.Start(t, clustertest.Config{})
	s := runThrough(t, nginxtest.Start(t, slices.Concat(a.Endpoints(), b.Endpoints())...), "--duration=10s")
	if !reports(s.Violations, "I1", "") && !reports(s.Violations, "I2", "") {
		t.Errorf("chaos reported %v, want a violation of I1 or I2", s.Violations)
	}
	if !strings.Contains(fmt.Sprint(s.Warnings), "different clusters") {
		t.Errorf("the warnings are %q, want one that names the cause", s.Warnings)
	}
}

func TestLossOfTheQuorumIsNotTolerated(t *testing.T) {
	c := clustertest.Start(t, clustertest.Config{})
	endpoint := nginxtest.Start(t, c.Endpoints()...)
	var s chaos.Summary
	for _, seconds := range []int{6, 20} { // the outage must outlast a busy machine's stalls
		command := fmt.Sprintf("kill -STOP %d %d; sleep %d; kill -CONT %[1]d %[2]d", c.Process(0).Pid(), c.Process(1).Pid(), seconds)
		s = runThrough(t, endpoint, fmt.Sprintf("--duration=%ds", seconds), "--clients=2", "--workloads=leases", "--tolerate", command)
		t.Logf("the machine stalled for %d ms, and the faults were %+v", s.StalledMS, s.Recoveries)
		if len(s.Recoveries) == 0 || s.Recoveries[0].LeasesLost == 0 || s.Recoveries[0].OutageMS < 3000 {
			t.Fatal("want lost leases and an outage beyond the TTL")
		}
		if s.Recoveries[0].Inconclusive == "" {
			break
		}
	}
	if !reports(s.Violations, "availability", "") {
		t.Errorf("chaos reported %v, want a violation of availability", s.Violations)
	}
}
