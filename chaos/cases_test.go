package chaos

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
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
			{"expiryWithoutTraffic", expiryWithoutTraffic},
			{"measuredLives", measuredLives},
			{"noExpiredInLists", noExpiredInLists},
			{"grantThenKill", grantThenKill},
			{"readAfterKill", readAfterKill},
			{"oneNameManyClients", oneNameManyClients},
			{"forwardedThenKill", forwardedThenKill},
			{"readsOfAFrozenLeader", readsOfAFrozenLeader},
			{"renewalsThroughKills", renewalsThroughKills},
			{"electionsEndNothingLate", electionsEndNothingLate},
		} {
			t.Run(one.name, func(t *testing.T) { one.test(t, c, h) })
		}
		judge(t, h, Rules{Least: Least{OpAcquire: 100, OpRenew: 10, OpRelease: 1, OpGet: 10}})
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
	return list(t, c, i, prefix, "stale")
}

func list(t *testing.T, c *Cluster, i int, prefix, consistency string) map[string]bool {
	t.Helper()
	query := url.Values{"prefix": {prefix}, "limit": {"1000"}, "consistency": {consistency}}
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

// tick is the longest time between two entries while anything is live. latency allows for the disk, and for the
// processor that all nodes share.
const (
	tick    = 500 * time.Millisecond
	latency = 500 * time.Millisecond
)

// expiryWithoutTraffic checks that, without requests, a lease expires on every node within one tick of its deadline.
func expiryWithoutTraffic(t *testing.T, c *Cluster, h *History) {
	caller := newCaller(t, "idle", h)
	grant := wantOK(t, caller.Acquire(t.Context(), c.Endpoint(0), "idle/a", time.Second))
	deadline := grant.Return + grant.TTLMs*int64(time.Millisecond)
	for _, i := range all(c) {
		var ended int64
		testkit.Eventually(t, "the lease to expire", func() error {
			sent := h.Now()
			if stale(t, c, i, "idle/")["idle/a"] {
				return fmt.Errorf("n%d still has it", i+1)
			}
			ended = sent
			return nil
		})
		// The bound applies only to the first node, because the others were asked later.
		if late := time.Duration(ended - deadline); i == 0 && late > tick+latency {
			t.Errorf("it was there %v after its deadline", late)
		}
	}
}

// measuredLives checks that 200 unrenewed leases each last between TTL and TTL + 1 s.
func measuredLives(t *testing.T, c *Cluster, h *History) {
	const leases, ttl = 200, time.Second
	callers := 8
	grants := make(chan Record, leases)
	var sending sync.WaitGroup
	for k := range callers {
		caller := newCaller(t, fmt.Sprintf("lifetime-%d", k), h)
		sending.Go(func() {
			for n := range leases / callers {
				grants <- caller.Acquire(t.Context(), c.Endpoint(n%c.Size()), fmt.Sprintf("lifetime/%d/%d", k, n), ttl)
			}
		})
	}
	go func() {
		sending.Wait()
		close(grants)
	}()

	// During the acquires, only one node's own state is read. A lease that was granted before a read and is missing
	// from it has expired.
	live := map[string]Record{}
	lastSeen := map[string]int64{}
	var shortest, longest time.Duration
	measured := 0
	open := true
	testkit.Eventually(t, "all leases to expire", func() error {
		for more := true; more && open; {
			select {
			case g, ok := <-grants:
				if !ok {
					open = false
					break
				}
				wantOK(t, g)
				live[g.Name], lastSeen[g.Name] = g, g.Return
			default:
				more = false
			}
		}
		sent := h.Now()
		names := stale(t, c, awaitLeader(t, c, -1), "lifetime/")
		answered := h.Now()
		for name, g := range live {
			if names[name] {
				lastSeen[name] = sent
				continue
			}
			atMost, atLeast := time.Duration(answered-g.Invoke), time.Duration(lastSeen[name]-g.Return)
			if atMost < ttl {
				t.Errorf("%q lived for %v at most, with a TTL of %v", name, atMost, ttl)
			}
			if atLeast > ttl+time.Second {
				t.Errorf("%q lived for %v at least, with a TTL of %v", name, atLeast, ttl)
			}
			if measured == 0 || atMost < shortest {
				shortest = atMost
			}
			longest = max(longest, atLeast)
			measured++
			delete(live, name)
		}
		if open || len(live) > 0 {
			return fmt.Errorf("%d live", len(live))
		}
		return nil
	})
	if measured != leases {
		t.Errorf("measured %d of %d lives", measured, leases)
	}
	t.Logf("lives of %d leases of %v: shortest at most %v, longest at least %v", measured, ttl, shortest, longest)
}

// noExpiredInLists lists leases on every node while they expire, and finds none that is past its deadline.
func noExpiredInLists(t *testing.T, c *Cluster, h *History) {
	caller := newCaller(t, "listed", h)
	// Authority time is whole milliseconds.
	const rounding = int64(time.Millisecond)
	round, readings := 0, 0
	testkit.Eventually(t, "enough lists with leases", func() error { // a slow machine needs several rounds
		round++
		ends := map[string]int64{}
		for n := range 60 {
			name := fmt.Sprintf("listed/%d/%02d", round, n)
			g := wantOK(t, caller.Acquire(t.Context(), c.Endpoint(n%c.Size()), name, time.Second))
			ends[name] = g.Return + g.TTLMs*int64(time.Millisecond)
		}
		for left := len(ends); left > 0; readings += min(left, 1) {
			left = 0
			for _, i := range all(c) {
				sent := h.Now()
				names := list(t, c, i, "listed/", "linearizable")
				for name := range names {
					if sent > ends[name]+rounding {
						t.Errorf("n%d lists %q %v after its end", i+1, name, time.Duration(sent-ends[name]))
					}
				}
				left = max(left, len(names))
			}
		}
		if readings < 10 {
			return fmt.Errorf("only %d readings", readings)
		}
		return nil
	})
}

// grantThenKill kills the leader right after a 201. The lease survives the election with its token.
func grantThenKill(t *testing.T, c *Cluster, h *History) {
	caller := newCaller(t, "durable", h)
	leader := awaitLeader(t, c, -1)
	grant := wantOK(t, caller.Acquire(t.Context(), c.Endpoint(leader), "durable", time.Hour))
	must(t, c.Kill(leader))
	for _, i := range others(c, leader) {
		got := wantOK(t, caller.Get(t.Context(), c.Endpoint(i), "durable"))
		if got.Token != grant.Token || got.Holder != grant.Holder {
			t.Errorf("n%d has token %d of %s, not token %d of %s", i+1, got.Token, got.Holder, grant.Token, grant.Holder)
		}
	}
	must(t, c.Start(leader))
	awaitReady(t, c, leader)
}

// readAfterKill checks that the first read on a new leader sees the last acknowledged write, while writes continue
// through both other nodes.
func readAfterKill(t *testing.T, c *Cluster, h *History) {
	caller := newCaller(t, "fresh", h)
	for round := range size(2, 10) {
		name := fmt.Sprintf("fresh/%d", round)
		leader := awaitLeader(t, c, -1)
		last := wantOK(t, caller.Acquire(t.Context(), c.Endpoint(leader), name, time.Hour))
		for range 5 {
			wantOK(t, caller.Release(t.Context(), c.Endpoint(leader), name, last.Token))
			last = wantOK(t, caller.Acquire(t.Context(), c.Endpoint(leader), name, time.Hour))
		}
		must(t, c.Kill(leader))
		var reads sync.WaitGroup
		for _, i := range others(c, leader) {
			reader := newCaller(t, fmt.Sprintf("fresh-n%d", i+1), h)
			reads.Go(func() {
				if got := reader.Get(t.Context(), c.Endpoint(i), name); got.Outcome != OK || got.Token != last.Token {
					t.Errorf("want token %d, got %v", last.Token, got)
				}
			})
		}
		reads.Wait()
		must(t, c.Start(leader))
		awaitReady(t, c, leader)
	}
}

// oneNameManyClients has 32 clients acquire one free name while the leader is killed. Exactly one is granted, and the
// others get lease-held or an unknown outcome.
func oneNameManyClients(t *testing.T, c *Cluster, h *History) {
	const clients = 32
	for round, after := range []int{0, 1, 8} {
		name := fmt.Sprintf("contended/%d", round)
		leader := awaitLeader(t, c, -1)
		answers := make(chan Record, clients)
		ready := make(chan struct{})
		for k := range clients {
			caller := newCaller(t, fmt.Sprintf("contended-%d", k), h)
			go func() {
				<-ready
				answers <- caller.Acquire(context.WithoutCancel(t.Context()), c.Endpoint(k%c.Size()), name, time.Hour)
			}()
		}
		close(ready)
		var got []Record
		for range after {
			got = append(got, <-answers)
		}
		must(t, c.Kill(leader))
		for len(got) < clients {
			got = append(got, <-answers)
		}
		var winners []Record
		for _, r := range got {
			switch {
			case r.Outcome == OK:
				winners = append(winners, r)
			case r.Code == lease.CodeLeaseHeld, r.Outcome == Unknown:
			case r.Status == 0 && r.Endpoint == c.Endpoint(leader): // it was dead already
			default:
				t.Errorf("round %d: an answer that says neither: %v", round, r)
			}
		}
		if len(winners) > 1 {
			t.Errorf("round %d: %d grants: %v", round, len(winners), winners)
		}
		survivor := others(c, leader)[0]
		holder := wantOK(t, newCaller(t, "contended", h).Get(t.Context(), c.Endpoint(survivor), name))
		if len(winners) == 1 && winners[0].Token != holder.Token {
			t.Errorf("round %d: token %d was granted, and %d holds", round, winners[0].Token, holder.Token)
		}
		must(t, c.Start(leader))
		awaitReady(t, c, leader)
	}
}

// forwardedThenKill forwards writes to a leader that is paused and then killed. Each client gets one delayed response.
func forwardedThenKill(t *testing.T, c *Cluster, h *History) {
	leader := awaitLeader(t, c, -1)
	must(t, c.Pause(leader))
	var calls sync.WaitGroup
	for _, i := range others(c, leader) {
		for k := range 4 {
			caller := newCaller(t, fmt.Sprintf("forwarded-n%d-%d", i+1, k), h)
			name := fmt.Sprintf("forwarded/%d/%d", i, k)
			calls.Go(func() {
				grant := caller.Acquire(context.WithoutCancel(t.Context()), c.Endpoint(i), name, time.Hour)
				if grant.Outcome != OK {
					t.Errorf("want a grant, late, got %v", grant)
				}
				if next := caller.Next(context.WithoutCancel(t.Context()), c.Endpoint(i), "forwarded", 1); next.Outcome != OK {
					t.Errorf("want a value, got %v", next)
				}
			})
		}
	}
	awaitLeader(t, c, leader)
	must(t, c.Kill(leader))
	calls.Wait()
	must(t, c.Start(leader))
	awaitReady(t, c, leader)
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

// renewalsThroughKills kills a follower and then the leader, while holders renew at a third of their TTL. No lease is
// lost.
func renewalsThroughKills(t *testing.T, c *Cluster, h *History) {
	const holders, ttl = 8, 6 * time.Second
	ctx, stop := context.WithCancel(context.WithoutCancel(t.Context()))
	var kept sync.WaitGroup
	for k := range holders {
		caller := newCaller(t, fmt.Sprintf("kept-%d", k), h)
		caller.Timeout = time.Second
		name := fmt.Sprintf("kept/%d", k)
		grant := wantOK(t, caller.Acquire(t.Context(), c.Endpoint(k%c.Size()), name, ttl))
		kept.Go(func() {
			third := time.NewTicker(ttl / 3)
			defer third.Stop()
			for at := k; ; {
				select {
				case <-ctx.Done():
					return
				case <-third.C:
				}
				// A renewal is idempotent, so retry until one gets a response.
				for {
					r := caller.Renew(context.WithoutCancel(ctx), c.Endpoint(at%c.Size()), name, grant.Token, 0)
					if r.Outcome == OK {
						break
					}
					if r.Status != 0 && r.Status < 500 {
						t.Errorf("a holder that renews in time lost its lease: %v", r)
						return
					}
					at++
				}
			}
		})
	}
	for _, leads := range []bool{false, true} {
		victim := awaitLeader(t, c, -1)
		if !leads {
			victim = others(c, victim)[0]
		}
		must(t, c.Kill(victim))
		awaitRenewals(t, h, "kept/", 2*holders)
		must(t, c.Start(victim))
		awaitReady(t, c, victim)
	}
	stop()
	kept.Wait()
}

// awaitRenewals waits for n further renewals of resources below a prefix.
func awaitRenewals(t *testing.T, h *History, prefix string, n int) {
	t.Helper()
	from := len(h.Records())
	testkit.Eventually(t, fmt.Sprintf("%d renewals", n), func() error {
		got := 0
		for _, r := range h.Records()[from:] {
			if r.Op == OpRenew && r.Outcome == OK && strings.HasPrefix(r.Name, prefix) {
				got++
			}
		}
		if got < n {
			return fmt.Errorf("%d of %d", got, n)
		}
		return nil
	})
}

// electionsEndNothingLate forces an election every half TTL while the holder is dead. The lease still expires, delayed
// by at most the time without a leader and one tick per election.
func electionsEndNothingLate(t *testing.T, c *Cluster, h *History) {
	const ttl = 4 * time.Second
	caller := newCaller(t, "elections", h)
	grant := wantOK(t, caller.Acquire(t.Context(), c.Endpoint(0), "elections", ttl))
	deadline := grant.Return + int64(ttl)
	without, elections := time.Duration(0), 0
	half := time.NewTicker(ttl / 2)
	defer half.Stop()
	for {
		old := awaitLeader(t, c, -1)
		killed := h.Now()
		must(t, c.Kill(old))
		got := caller.Get(t.Context(), c.Endpoint(others(c, old)[0]), "elections")
		without += time.Duration(h.Now() - killed)
		elections++
		must(t, c.Start(old))
		awaitReady(t, c, old)
		if got.Code == lease.CodeNotHeld {
			break
		}
		wantOK(t, got)
		if got.RemainingMs > got.TTLMs || got.RemainingMs < 0 {
			t.Errorf("straight after an election %d ms are left of %d", got.RemainingMs, got.TTLMs)
		}
		if late := time.Duration(got.Return - deadline); late > without+time.Duration(elections)*tick+latency+ttl/2 {
			t.Fatalf("it is there %v after its deadline, with %v without a leader in %d elections", late, without, elections)
		}
		<-half.C
	}
	t.Logf("ended after %d elections, %v without a leader", elections, without)
}
