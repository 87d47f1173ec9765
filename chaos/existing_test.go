package chaos

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/httpapi/auth"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/lease"
)

// keyedNode starts a node, and returns its URL and its API keys, each of which is named after its permissions for chaos/.
func keyedNode(t *testing.T) (endpoint string, keys map[string]string) {
	t.Helper()
	keys = map[string]string{}
	var lines []byte
	for _, name := range []string{"lease", "sequence", "lease-sequence", "lease-sequence-operate"} {
		secret, line, err := auth.New(name, strings.Fields(strings.ReplaceAll(name+"-", "-", ":chaos/ ")))
		must(t, err)
		text, err := json.Marshal(line)
		must(t, err)
		keys[name], lines = secret, fmt.Appendf(lines, "%s\n", text)
	}
	file := filepath.Join(t.TempDir(), "keys")
	must(t, os.WriteFile(file, lines, 0o600))
	return clustertest.Single(t, "--auth-file", file), keys
}

func TestRunInjectsNothingUnlessEachWorkloadCanRun(t *testing.T) {
	t.Parallel()
	node, keys := keyedNode(t)
	target, err := url.Parse(node)
	must(t, err)
	noBatches := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/batch" {
			http.NotFound(w, r)
			return
		}
		httputil.NewSingleHostReverseProxy(target).ServeHTTP(w, r)
	}))
	t.Cleanup(noBatches.Close)
	untrusted := httptest.NewTLSServer(http.NotFoundHandler())
	t.Cleanup(untrusted.Close)
	type refusal struct{ endpoint, key, workloads, cause, remedy string }
	for name, c := range testkit.Cases(t, map[string]refusal{
		"no key":        {node, "", "", "leases cannot acquire a lease, so no fault was injected: HTTP 401", "set HIGHWATER_API_KEY"},
		"no sequences":  {node, "lease", "", "sequences cannot allocate from a sequence", "permission sequence:chaos/"},
		"no revocation": {node, "lease", "revocations", "revocations cannot revoke a lease", "permission operate:chaos/"},
		"no holders":    {node, "sequence", "sequences", "--tolerate cannot acquire a lease", "permission lease:chaos/"},
		// These last until the client stops retrying.
		"no batches": {noBatches.URL, "lease-sequence", "", "batches cannot send a batch", "any proxy forwards"},
		"untrusted":  {untrusted.URL, "", "", "certificate", "--tls-ca"},
		"no cluster": {"http://" + testkit.FreeAddr(t), "", "", "connection refused", "a running cluster"},
	}, "no key", "no sequences", "no revocation", "no holders") {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			_, err := Run(t.Context(), Config{
				Duration: 5 * time.Second, Dir: dir, Endpoints: []string{c.endpoint}, APIKey: keys[c.key],
				Workloads: strings.Fields(c.workloads), Tolerate: []string{"true"},
			})
			if err == nil || !strings.Contains(err.Error(), c.cause) || !strings.Contains(hint.Of(err), c.remedy) {
				t.Errorf("Run returned %v with the hint %q, want %q with %q", err, hint.Of(err), c.cause, c.remedy)
			}
			if _, ok := errors.AsType[*lease.Error](err); ok {
				t.Errorf("Run returned the node's error %v, which would change the command's exit code", err)
			}
			if written, _ := os.ReadDir(dir); len(written) > 0 {
				t.Errorf("Run wrote %v, want no command's output and no history", written)
			}
		})
	}
}

// remains lists what a cluster has under chaos/.
func remains(t *testing.T, endpoint, key string) (found []string) {
	t.Helper()
	c, err := client.New(client.Config{Endpoints: []string{endpoint}, APIKey: key, RetryFor: testkit.Patience})
	must(t, err)
	defer c.Close()
	for s, err := range c.Sequences(t.Context(), namespace) {
		must(t, err)
		found = append(found, "sequence "+s.Name)
	}
	for l, err := range c.List(t.Context(), namespace) {
		must(t, err)
		found = append(found, "lease "+l.Resource)
	}
	for s, err := range c.Sessions(t.Context()) {
		must(t, err)
		found = append(found, "session "+s.Holder)
	}
	return found
}

func TestInterruptedRunRemovesWhatItsKeyAllows(t *testing.T) {
	t.Parallel()
	for key, wantLeft := range map[string]int{"lease-sequence-operate": 0, "lease-sequence": sharedNames} {
		node, keys := keyedNode(t)
		ctx, interrupt := context.WithCancel(t.Context())
		var s Summary
		done := make(chan error, 1)
		go func() {
			var err error
			s, err = Run(ctx, Config{Duration: time.Hour, Dir: t.TempDir(), Endpoints: []string{node}, APIKey: keys[key]})
			done <- err
		}()
		testkit.Until(t, "three sequences, a lease and a session", func() bool {
			all := strings.Join(remains(t, node, keys[key]), ",")
			return len(done) > 0 || strings.Count(all, "sequence ") == sharedNames &&
				strings.Contains(all, "lease ") && strings.Contains(all, "session ")
		})
		interrupt()
		must(t, <-done)
		var named []string
		for _, l := range s.Left {
			named = append(named, l.Kind+" "+l.Name)
		}
		if left := remains(t, node, keys[key]); len(left) != wantLeft || !slices.Equal(left, named) {
			t.Errorf("with the key %s, %q remain and the summary names %v, want the same %d in both", key, left, s.Left, wantLeft)
		}
		if warned := strings.Contains(fmt.Sprint(s.Warnings), "revocations did not run"); warned != (wantLeft > 0) {
			t.Errorf("with the key %s, the warnings are %q, want one about revocations only without operate", key, s.Warnings)
		}
	}
}

func TestFaultWithoutAWitnessProvesNothing(t *testing.T) {
	const s = int64(time.Second)
	fault := Record{Op: OpFault, Name: "f", Invoke: 5 * s, Return: 6 * s, Outcome: OK, Tolerated: true}
	hold := Record{Op: OpHold, Token: 1, TTLMs: 3000, LiveFrom: s, Return: 9 * s, Outcome: OK}
	stall := Record{Op: OpStall, Invoke: 5 * s, Return: 6 * s, WaitedMs: 500, Outcome: OK}
	for want, records := range map[string][]Record{
		"":                         {fault, hold},
		"the test machine stalled": {fault, hold, stall},
		"no client held a lease":   {fault},
	} {
		if got := summarize(records).Recoveries[0].Inconclusive; got != want {
			t.Errorf("Inconclusive = %q for %v, want %q", got, records, want)
		}
	}
}

func TestLostLeaseIsAViolationOnlyForAToleratedCommand(t *testing.T) {
	const s = int64(time.Second)
	for want, config := range map[bool]Config{false: {Commands: []string{"true"}}, true: {Tolerate: []string{"true"}}} {
		config.Dir = t.TempDir()
		r := &run{Config: config, history: NewHistory(), existing: &existing{}, faultCtx: t.Context(), repairCtx: t.Context()}
		fault := r.inject(r.selectedFaults()[0], episode{})
		fault.Invoke, fault.Return = 5*s, 9*s
		r.history.Add(fault)
		r.history.Add(Record{Op: OpHold, Token: 1, TTLMs: 3000, LiveFrom: s, Return: 8 * s, Outcome: OK, Code: lease.CodeLeaseLost})
		got, err := r.check(Load{}, nil)
		must(t, err)
		violated := slices.ContainsFunc(got.Violations, func(v Violation) bool { return v.Invariant == "availability" })
		if violated != want || got.Recoveries[0].LeasesLost != 1 {
			t.Errorf("tolerated = %t: check found %v and %+v, want one lost lease, and a violation of availability only if tolerated",
				want, got.Violations, got.Recoveries)
		}
	}
}

func TestWaitingForARecoveryIsNoLackOfFaults(t *testing.T) {
	for recoveryMs, want := range map[int64]bool{0: true, 15_000: false} {
		config := Config{Duration: time.Minute, Dir: t.TempDir(), Commands: []string{"a", "b", "c", "d"}}
		r := &run{Config: config, history: NewHistory(), existing: &existing{}}
		for _, command := range config.Commands[:3] {
			r.history.Add(Record{Op: OpFault, Name: command, Outcome: OK, RecoveryMs: recoveryMs})
		}
		got, err := r.check(Load{}, nil)
		must(t, err)
		if strings.Contains(fmt.Sprint(got.Violations), "3 faults, fewer") != want {
			t.Errorf("with recoveries of %d ms, check found %v, want too few faults = %t", recoveryMs, got.Violations, want)
		}
	}
}
