package main

import (
	"errors"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

const unfinished = "warning: no recovery was finished during this pause"

// resumeQuietly runs a resume that must print exactly these lines on stdout and stderr.
func resumeQuietly(t *testing.T, want, at string) {
	t.Helper()
	if got := expect(t, exitDone, "", "resume", at); got != want {
		t.Fatalf("resume %s printed %q, want %q", at, got, want)
	}
}

func TestResumeNamesTheSequencesAtRiskUntilARecoveryIsFinished(t *testing.T) {
	t.Parallel()
	n, at := startAlone(t)
	expect(t, exitDone, "", "sequence", "start", "invoices", "1000", at)
	expect(t, exitDone, "1", "next", "orders", at)
	n.restart(0, "--paused")
	expect(t, exitUsage, "--yes: is required", "finish-recovery", at)
	expect(t, exitUsage, "--yes: is required without a terminal, because tokens and sequence values could", "resume", at)
	expect(t, exitUsage, "--yes", "resume", "--json", at)
	wantPaused(t, n.client(0))
	if got := expect(t, exitDone, unfinished, "resume", "--yes", at); !strings.Contains(got, "at risk: invoices, orders\n") {
		t.Errorf("resume printed %q, want both sequences", got)
	}
	resumeQuietly(t, "n1 was not paused\n", at)

	n.restart(0, "--paused")
	expect(t, exitDone, "frozen: invoices", "finish-recovery", "--yes", at)
	n.restart(0, "--paused") // the disk may have been restored again
	expect(t, exitDone, `"sequences_at_risk":["orders"]`, "resume", "--yes", "--json", at)

	n.restart(0, "--paused")
	expect(t, exitDone, "", "finish-recovery", "--yes", "--sequence=invoices=2000", at)
	resumeQuietly(t, "resumed n1\n", at)
}

// awaitPolls waits until each of these nodes has seen that all three are healthy.
func (n nodes) awaitPolls(some ...int) {
	for _, i := range some {
		testkit.Eventually(n.t, nodeID(i)+" has polled the others", func() error {
			seen, err := n.client(i).Cluster(n.t.Context())
			for _, member := range seen.Nodes {
				if !member.Healthy {
					err = errors.New(member.ID + ": " + member.Reason)
				}
			}
			return err
		})
	}
}

func TestResumeThroughOneAddressReachesEveryNode(t *testing.T) {
	t.Parallel()
	n := startNodes(t, "--paused", "--raft-timeout=1s")
	n.awaitPolls(0, 1, 2)
	var requests atomic.Int64
	balancer := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(&url.URL{Scheme: "http", Host: n.Addr(int(requests.Add(1) % 3))})
	}})
	defer balancer.Close()
	at := "--endpoints=" + balancer.URL
	expect(t, exitDone, "or their load balancer", "finish-recovery", "--yes", at)

	resumeQuietly(t, "resumed n1\nwarning: still paused: n2, n3; the cluster still refuses grants\n"+
		"hint: run highwater resume again, with each node's own URL in --endpoints\n", n.at(0))
	got := expect(t, exitDone, "resumed n2\n", "resume", at)
	if !strings.Contains(got, "resumed n3\n") || strings.Contains(got, "warning") {
		t.Errorf("resume printed %q, want n2 and n3 resumed, and no warning", got)
	}
	resumeQuietly(t, "n1 was not paused\n", n.at(0)) // before its next poll
	expect(t, exitDone, "", "next", "s", at)
}

func TestResumeSaysThatItCannotCheckWhileANodeIsDown(t *testing.T) {
	t.Parallel()
	n := newNodes(t, "--raft-timeout=1s")
	n.startWith(0, "--paused")
	n.start(1, 2)
	n.AwaitReady(0, 1, 2)
	n.kill(2)
	n.shows(t, "n3: not responding", "node", "list")
	expect(t, exitUsage, "--yes: is required", "resume", n.at(0))
	expect(t, exitDone, "warning: cannot check whether a recovery was finished", "resume", "--yes", n.at(0))
	expect(t, exitNoLeader, n.Addr(2), "resume", n.at(0, 1, 2)) // a member may still be paused
}

func TestOnlyTheAdminKeyStartsASequenceDuringAPause(t *testing.T) {
	t.Parallel()
	adminLine, admin := authLine(t, "--name=admin", "--right=admin:*")
	appLine, app := authLine(t, "--name=app", "--right=sequence:*", "--right=operate:*")
	keys := filepath.Join(t.TempDir(), "keys")
	must(t, os.WriteFile(keys, []byte(adminLine+appLine), 0o600))
	n := newNodes(t, "--raft-timeout=1s", "--auth-file", keys)
	n.start(0)
	n.startWith(1, "--paused")
	n.startWith(2, "--paused")
	n.AwaitReady(0, 1, 2)
	asAdmin := func(wantCode int, want string, args ...string) {
		t.Helper()
		p := startIn(t, "", "env", slices.Concat([]string{"HIGHWATER_API_KEY=" + admin, command(t)}, args, []string{n.at(0, 1, 2)})...)
		if code := p.Wait(t); code != wantCode || !strings.Contains(p.Output.String(), want) {
			t.Fatalf("%q: exit code %d, want %d and %q in:\n%s", args, code, wantCode, want, p.Output.String())
		}
	}
	asAdmin(exitDone, "Done.", "finish-recovery", "--yes", "--sequence=s=20000")
	for i := range 3 {
		c, err := client.New(client.Config{Endpoints: []string{n.Endpoint(i)}, APIKey: app, OneAttempt: true})
		must(t, err)
		_, err = c.StartSequence(t.Context(), lease.StartRequest{Name: "new", Start: 1})
		if !errors.Is(err, &lease.Error{Code: lease.CodeNoLeader}) || !strings.Contains(err.Error(), "paused") {
			t.Errorf("the application's start at %s: %v, want a refusal because of the pause", nodeID(i), err)
		}
		if _, err := c.Next(t.Context(), lease.NextRequest{Name: "orders", Count: 1}); !errors.Is(err, lease.ErrNoLeader) {
			t.Errorf("the application's request for a value at %s: %v, want a refusal", nodeID(i), err)
		}
		n.awaitLog(i, "refused to start a sequence during the pause")
	}
	n.kill(1)
	n.startWith(1, "--paused")
	n.AwaitReady(0, 1, 2)
	asAdmin(exitDone, "each needs --sequence: new", "finish-recovery", "--dry-run")
	asAdmin(exitFailed, "could repeat values: new", "finish-recovery", "--yes", "--resume", "--sequence=s=20000")
	asAdmin(exitFailed, "could repeat values: new", "resume", "--yes")
	asAdmin(exitDone, "is 3000000000", "sequence", "start", "new", "3000000000")
	asAdmin(exitDone, "start above the floor: orders\nn1 was not paused\nresumed n2\nresumed n3\n", "resume")
}
