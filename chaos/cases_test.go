package chaos

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/launcher"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// This test runs several cases on one cluster, those without faults first. Each leaves all nodes running.
func TestLeasesHoldThroughScriptedFaults(t *testing.T) {
	mostlyWaits(t)
	onStores(t, testkit.First(t, 1, bothStores), func(t *testing.T, store string) {
		c := startCluster(t, ClusterConfig{LogStore: store})
		h := NewHistory()
		for _, one := range []struct {
			name string
			test func(*testing.T, *Cluster, *History)
		}{
			{"secondProcess", secondProcess},
			{"renewAgain", renewAgain},
			{"readsOfAFrozenLeader", readsOfAFrozenLeader},
		} {
			t.Run(one.name, func(t *testing.T) { one.test(t, c, h) })
		}
		judge(t, h, Rules{Least: Least{OpAcquire: 12, OpRenew: 3, OpRelease: 3, OpGet: 6}})
	})
}

// secondProcess starts a process on a data directory that is in use. It is refused within seconds, with the path.
func secondProcess(t *testing.T, c *Cluster, _ *History) {
	spare, err := NewCluster(ClusterConfig{Binary: program(t), Dir: t.TempDir()})
	must(t, err)
	args := append(launcher.Args(spare, 0, spare.Addr(0)), "--data-dir", c.DataDir(0))
	log := filepath.Join(t.TempDir(), "second.log")
	p, err := StartProcess(program(t), log, args...)
	must(t, err)
	defer func() { must(t, p.Signal(9)) }()
	testkit.Until(t, "the second process to exit", func() bool { return !p.Running() })
	printed, err := os.ReadFile(log)
	must(t, err)
	if p.ExitCode() <= 0 || !strings.Contains(string(printed), c.DataDir(0)) {
		t.Errorf("exit code %d, and it does not name %s:\n%s", p.ExitCode(), c.DataDir(0), printed)
	}
	must(t, c.Ready(t.Context(), 0))
}

// renewAgain loses the response to a renewal, and retries.
func renewAgain(t *testing.T, c *Cluster, h *History) {
	caller := newCaller(t, "renew", h)
	for i := range c.Size() {
		name := fmt.Sprintf("renew/%d", i)
		grant := wantOK(t, caller.Acquire(t.Context(), c.Endpoint(i), name, lease.MaxTTL))
		sendRaw(t, c.Addr(i), http.MethodPut, LeasePath(name), fmt.Sprintf(`{"token":%d}`, grant.Token)).drop(t)
		wantOK(t, caller.Renew(t.Context(), c.Endpoint(i), name, grant.Token, 0))
	}
}

// stale lists the leases below a prefix from one node's own state, which adds no entry to the log.
func stale(t *testing.T, c *Cluster, i int, prefix string) map[string]bool {
	t.Helper()
	query := url.Values{"prefix": {prefix}, "limit": {"1000"}, "consistency": {"stale"}}
	body, err := launcher.Get(t.Context(), c, i, "/v1/leases?"+query.Encode())
	must(t, err)
	var page struct {
		Leases []struct {
			Resource    string `json:"resource"`
			RemainingMs int64  `json:"remaining_ms"`
		} `json:"leases"`
	}
	must(t, json.Unmarshal(body, &page))
	names := map[string]bool{}
	for _, l := range page.Leases {
		names[l.Resource] = true
		if l.RemainingMs < 0 {
			t.Errorf("n%d lists %q with %d ms left", i+1, l.Resource, l.RemainingMs)
		}
	}
	return names
}

// readsOfAFrozenLeader pauses the leader, hands a resource over under the next one, and resumes the first with requests
// in its socket. It responds with the new holder or an error, and grants, renews and ends nothing.
func readsOfAFrozenLeader(t *testing.T, c *Cluster, h *History) {
	caller := newCaller(t, "frozen", h)
	for round := range size(3, 20) {
		old := awaitLeader(t, c, -1)
		name, bystander := fmt.Sprintf("frozen/%d", round), fmt.Sprintf("frozen/bystander/%d", round)
		first := wantOK(t, caller.Acquire(t.Context(), c.Endpoint(old), name, time.Hour))
		kept := wantOK(t, caller.Acquire(t.Context(), c.Endpoint(old), bystander, time.Hour))
		must(t, c.Pause(old))
		leader := awaitLeader(t, c, old)
		wantOK(t, caller.Release(t.Context(), c.Endpoint(leader), name, first.Token))
		second := wantOK(t, caller.Acquire(t.Context(), c.Endpoint(leader), name, time.Hour))

		var reads, writes []*rawRequest
		for range 8 {
			reads = append(reads, sendRaw(t, c.Addr(old), http.MethodGet, LeasePath(name), ""))
		}
		writes = append(writes,
			sendRaw(t, c.Addr(old), http.MethodPut, LeasePath(name), fmt.Sprintf(`{"token":%d}`, first.Token)),
			sendRaw(t, c.Addr(old), http.MethodDelete, LeasePath(name)+"?token="+(first.Token+1000).String(), ""),
			sendRaw(t, c.Addr(old), http.MethodPost, LeasePath(name), `{"holder":"frozen-woken"}`),
		)
		// A released lease stays released on every node.
		again := sendRaw(t, c.Addr(old), http.MethodDelete, LeasePath(name)+"?token="+first.Token.String(), "")
		must(t, c.Resume(old))
		for _, r := range reads {
			resp, body := r.read(t)
			var got struct {
				Token lease.Token `json:"token"`
			}
			must(t, json.Unmarshal(body, &got))
			if resp.StatusCode < 500 && got.Token != second.Token {
				t.Errorf("round %d: the woken leader answers %d %s; token %d holds", round, resp.StatusCode, body, second.Token)
			}
		}
		for _, r := range writes {
			if resp, body := r.read(t); resp.StatusCode < 400 {
				t.Errorf("round %d: the woken leader applied a stale write: %d %s", round, resp.StatusCode, body)
			}
		}
		if resp, body := again.read(t); resp.StatusCode != http.StatusOK && resp.StatusCode < 500 {
			t.Errorf("round %d: the woken leader denies a release: %d %s", round, resp.StatusCode, body)
		}
		for _, want := range []Record{second, kept} {
			if got := wantOK(t, caller.Get(t.Context(), c.Endpoint(leader), want.Name)); got.Token != want.Token {
				t.Errorf("round %d: %q is held with token %d, not %d", round, want.Name, got.Token, want.Token)
			}
		}
		awaitReady(t, c, old)
	}
}
