package chaos

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// Three empty nodes form one cluster in every start order, even if each starts only once the previous one responds.
func TestStartOrderDoesNotAffectFormation(t *testing.T) {
	t.Parallel()
	orders := [][]int{{2, 0, 1}, {1, 2, 0}}
	for _, order := range orders {
		t.Run(fmt.Sprint(order), func(t *testing.T) {
			c := newCluster(t, ClusterConfig{})
			for _, i := range order {
				must(t, c.Start(i))
				testkit.Eventually(t, fmt.Sprintf("n%d to be live", i+1), func() error { return c.Live(t.Context(), i) })
				if i != order[len(order)-1] && c.Ready(t.Context(), i) == nil {
					t.Errorf("n%d is ready before all are there", i+1)
				}
			}
			awaitReady(t, c, all(c)...)
			ids := map[string]bool{}
			for _, i := range all(c) {
				v, err := c.View(t.Context(), i)
				must(t, err)
				ids[v.ClusterID] = true
				if len(v.Nodes) != 3 {
					t.Errorf("n%d knows %d nodes", i+1, len(v.Nodes))
				}
			}
			if len(ids) != 1 || ids[""] {
				t.Errorf("the nodes are of the clusters %v", ids)
			}
		})
	}
}

// This test wipes all nodes and forms a new cluster at once. With the automatic floor, every token and sequence value
// exceeds those of the previous generation.
func TestRebuildContinuesAboveEarlierValues(t *testing.T) {
	t.Parallel()
	c := startCluster(t, ClusterConfig{})
	h := NewHistory()
	caller := newCaller(t, "rebuild", h)
	for round := range size(2, 10) {
		for n := range 50 {
			// Each round has its own names, because the leases were lost with the disks.
			wantOK(t, caller.Acquire(t.Context(), c.Endpoint(n%3), fmt.Sprintf("rebuild/%d/%d", round, n), time.Hour))
			wantOK(t, caller.Next(t.Context(), c.Endpoint(n%3), "rebuild", 1000))
		}
		for i := range c.Size() {
			must(t, c.Kill(i))
			must(t, c.Wipe(i))
		}
		must(t, c.StartAll())
		awaitReady(t, c, all(c)...)
	}
	wantOK(t, caller.Acquire(t.Context(), c.Endpoint(0), "rebuild/last", time.Hour))
	wantOK(t, caller.Next(t.Context(), c.Endpoint(0), "rebuild", 1))
	judge(t, h, Rules{Least: Least{OpAcquire: 100, OpNext: 100}})
}

// This test drives a sequence to the rate limit and rebuilds at once. The sequence restarts above all its
// values.
func TestFastSequenceRestartsAboveItsValues(t *testing.T) {
	mostlyWaits(t)
	c := startCluster(t, ClusterConfig{})
	h := NewHistory()
	caller := newCaller(t, "fast", h)
	hurry := func() {
		t.Helper()
		testkit.Eventually(t, "the rate limit", func() error {
			for range 50 {
				r := caller.Next(t.Context(), c.Endpoint(0), "fast", lease.MaxCount)
				if r.Code == lease.CodeTooBusy {
					if r.Status != http.StatusTooManyRequests {
						t.Errorf("too-busy with status %d", r.Status)
					}
					return nil
				}
				wantOK(t, r)
			}
			return errors.New("no too-busy in 50 requests")
		})
	}
	hurry()
	// The rate limit rises with time.
	testkit.Eventually(t, "the rate limit to rise", func() error {
		if r := caller.Next(t.Context(), c.Endpoint(1), "fast", lease.MaxCount); r.Outcome != OK {
			return errors.New(r.Detail)
		}
		return nil
	})
	hurry()
	for i := range c.Size() {
		must(t, c.Kill(i))
		must(t, c.Wipe(i))
	}
	must(t, c.StartAll())
	awaitReady(t, c, all(c)...)
	wantOK(t, caller.Next(t.Context(), c.Endpoint(2), "fast", lease.MaxCount))
	judge(t, h, Rules{Least: Least{OpNext: 5}})
}

func view(t *testing.T, c *Cluster, i int) View {
	t.Helper()
	v, err := c.View(t.Context(), i)
	must(t, err)
	return v
}

// This test kills two of three nodes. Every write gets a 503 with Retry-After in bounded time, and stale reads work.
func TestNoQuorumRefusesWritesInBoundedTime(t *testing.T) {
	mostlyWaits(t)
	// A leader has already logged the first requests when it notices the loss. A follower has not.
	t.Run("the leader survives", func(t *testing.T) { noQuorum(t, true) })
	t.Run("a follower survives", func(t *testing.T) { noQuorum(t, false) })
}

func noQuorum(t *testing.T, leads bool) {
	t.Parallel()
	c := startCluster(t, ClusterConfig{Args: []string{"--leader-wait", "3s"}})
	h := NewHistory()
	caller := newCaller(t, "quorum", h)
	survivor := awaitLeader(t, c, -1)
	if !leads {
		survivor = others(c, survivor)[0]
	}
	held := wantOK(t, caller.Acquire(t.Context(), c.Endpoint(survivor), "quorum", time.Hour))
	testkit.Until(t, "the lease in the survivor's state", func() bool { return stale(t, c, survivor, "quorum")["quorum"] })
	for _, i := range others(c, survivor) {
		must(t, c.Kill(i))
	}
	// A node reports an unknown outcome 10 s after a request's wait.
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	for _, first := range []bool{true, false} {
		var requests []*rawRequest
		addr := c.Addr(survivor)
		requests = append(requests,
			sendRaw(t, addr, http.MethodPost, LeasePath("quorum/new"), `{"holder":"quorum"}`),
			sendRaw(t, addr, http.MethodPut, LeasePath("quorum"), fmt.Sprintf(`{"token":%d}`, held.Token)),
			sendRaw(t, addr, http.MethodDelete, LeasePath("quorum")+"?token="+held.Token.String(), ""),
			sendRaw(t, addr, http.MethodPost, "/v1/sequences/quorum", ""),
			sendRaw(t, addr, http.MethodGet, LeasePath("quorum"), ""),
		)
		for _, r := range requests {
			resp, body := r.read(t)
			var p struct {
				Type    string `json:"type"`
				Status  int    `json:"status"`
				Applied string `json:"applied"`
			}
			must(t, json.Unmarshal(body, &p))
			kind := strings.TrimPrefix(p.Type, "urn:highwater:problem:")
			if resp.StatusCode != http.StatusServiceUnavailable || p.Status != resp.StatusCode ||
				resp.Header.Get("Content-Type") != "application/problem+json" || resp.Header.Get("Retry-After") == "" ||
				!(kind == "no-leader" && p.Applied == "no" || kind == "outcome-unknown" && p.Applied == "unknown") {
				t.Errorf("without a quorum: %d %v %s", resp.StatusCode, resp.Header, body)
			}
			// The second time, there is no leader from the start.
			if !first && kind != "no-leader" {
				t.Errorf("with no leader known: %s", body)
			}
		}
	}
	if ctx.Err() != nil {
		t.Error("the answers took longer than the times that a node documents")
	}
	resp, body := sendRaw(t, c.Addr(survivor), http.MethodGet, LeasePath("quorum")+"?consistency=stale", "").read(t)
	if resp.StatusCode != http.StatusOK || resp.Header.Get("Highwater-Age-Ms") == "" || !strings.Contains(string(body), held.Token.String()) {
		t.Errorf("a stale read: %d %v %s", resp.StatusCode, resp.Header, body)
	}
	for _, i := range others(c, survivor) {
		must(t, c.Start(i))
	}
	awaitReady(t, c, all(c)...)
}

// TestMovedWhileAnotherWasDown moves the leader while another node is down, which then returns at a new address too.
// Neither knows the other's address, so the third node must help.
func TestMovedWhileAnotherWasDown(t *testing.T) {
	mostlyWaits(t)
	c := startCluster(t, ClusterConfig{})
	leader := awaitLeader(t, c, -1)
	down, third := others(c, leader)[0], others(c, leader)[1]
	must(t, c.Kill(down))
	must(t, c.Kill(leader))
	must(t, c.Move(leader))
	must(t, c.Start(leader))
	awaitReady(t, c, leader, third)
	_, err := clientOf(t, c, third).MoveLeader(t.Context(), fmt.Sprint("n", leader+1))
	must(t, err)
	before := len(view(t, c, third).Nodes)
	must(t, c.Move(down))
	c.Joins(down) // so that it has no list with the current addresses
	must(t, c.Start(down))
	awaitReady(t, c, down)
	if now := len(view(t, c, third).Nodes); now != before {
		t.Errorf("%d members, and %d before", now, before)
	}
}
