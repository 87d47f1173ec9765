package main

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/highwater/highwater/cmd/highwater/internal/recovery"
	"github.com/highwater/highwater/lease"
)

func TestFinishRecoveryRefusesBeforeItChangesAnything(t *testing.T) {
	t.Parallel()
	n, at := startAlone(t)
	guard := "file:" + filepath.Join(t.TempDir(), "guard")
	expect(t, exitDone, "", "sequence", "start", "s", "1000", at)
	expect(t, exitDone, "1000", "next", "s", at)
	expect(t, exitDone, "1", "acquire", "a", "--ttl=1h", at)
	expect(t, exitFailed, "the cluster is not paused: n1 is not paused", "finish-recovery", "--yes", at)

	n.restart(0, "--paused")
	_, other := startAlone(t, "--paused")
	expect(t, exitFailed, "must belong to one cluster", "finish-recovery", "--yes", at, other)
	missing := expect(t, exitFailed, "--guard "+guard, "finish-recovery", "--yes", "--guard", guard, at)
	if strings.Contains(missing, "fence install") || !strings.Contains(missing, "check the current directory") {
		t.Errorf("for a missing guard, the command printed %q, want a hint to check the path and none to install", missing)
	}
	expect(t, exitUsage, "must be above 1000", "finish-recovery", "--yes", "--sequence=s=1000", at)
	expect(t, exitUsage, "must be NAME=START", "finish-recovery", "--yes", "--sequence=s", at)
	expect(t, exitUsage, "START must be an integer", "finish-recovery", "--yes", "--sequence=s=", at)
	expect(t, exitUsage, "only once", "finish-recovery", "--yes", "--sequence=s=2000", "--sequence=s=3000", at)
	expect(t, exitUsage, "\nhint: "+recovery.ChooseStart, "finish-recovery", "--yes", "--sequence=s=1", at)
	for _, list := range []string{"s=40000,credits=500", "s=40,000,credits=500", "s=40000 credits=500"} {
		expect(t, exitUsage, "repeat --sequence for each", "finish-recovery", "--yes", "--sequence", list, at)
	}
	expect(t, exitUsage, "--yes: is required", "finish-recovery", at)
	expect(t, exitUsage, "\nhint: "+notFinished, "finish-recovery", at)
	expect(t, exitFailed, "run highwater finish-recovery, and add --sequence s=2000", "sequence", "start", "s", "2000", at)
	expect(t, exitDone, "Raise the floor to 100001", "finish-recovery", "--dry-run", "--yes", at)
	expect(t, exitDone, "", "fence", "install", guard)
	expect(t, exitDone, "", "fence", "raise", guard, "--to=3000000000")
	expect(t, exitDone, "permanently makes tokens, and sequences without an explicit start, 10 digits long", "finish-recovery", "--dry-run", "--guard", guard, at)
	expect(t, exitDone, "", "fence", "raise", guard, "--to=999000000000000")
	expect(t, exitFailed, "far above", "finish-recovery", "--yes", "--guard", guard, at)

	expect(t, exitDone, "floor 0, last token 1\n", "floor", at)
	expect(t, exitDone, "", "renew", "a", "--token=1", at)
	expect(t, exitDone, "explicit  false", "sequence", "list", at)
}

func TestFinishRecoveryDoesOnlyWhatIsLeft(t *testing.T) {
	t.Parallel()
	n, at := startAlone(t)
	guard := "file:" + filepath.Join(t.TempDir(), "guard,1")
	for _, name := range []string{"a=b", "forgotten"} {
		expect(t, exitDone, "", "sequence", "start", name, "1000", at)
		expect(t, exitDone, "1000", "next", name, at)
	}
	expect(t, exitDone, "500\n", "next", "orders", "--count=500", at)
	expect(t, exitDone, "1", "acquire", "a", "--ttl=1h", at)
	expect(t, exitDone, "", "fence", "install", guard)
	expect(t, exitDone, "", "fence", "raise", guard, "--to=7")
	n.restart(0, "--paused")
	finish := func(wantFloor lease.Token, wantRaised bool, wantFrozen []string, flags ...string) {
		t.Helper()
		code, text := runLine(t, append([]string{"finish-recovery", "--yes", "--json", "--guard", guard, at}, flags...)...)
		var got recovery.Plan
		err := json.Unmarshal([]byte(text), &got)
		if err != nil || code != exitDone || got.Floor != wantFloor || got.RaisesFloor != wantRaised ||
			!slices.Equal(got.NeedStart, wantFrozen) {
			t.Fatalf("finish-recovery %s: exit code %d, %s; want floor %d, raised %t and frozen %q",
				flags, code, text, wantFloor, wantRaised, wantFrozen)
		}
	}
	finish(100500, true, []string{"a=b", "forgotten"}) // as if it had been interrupted after its first step
	expect(t, exitLost, "restored", "renew", "a", "--token=1", at)
	starts := []string{"--sequence=a=b=2000", "--sequence=new=5"}
	finish(100500, false, []string{"forgotten"}, starts...)
	finish(100500, false, []string{"forgotten"}, starts[0])
	finish(100500, false, []string{"forgotten"})
	finish(100501, true, []string{"forgotten"}, starts...) // the next value of new is not reported
	finish(100502, true, []string{"forgotten", "new"}, "--sequence=a=b=3000")
	finish(299999, true, []string{"forgotten", "new"}, "--sequence=orders=300000") // a=b keeps its start
	finish(299999, false, []string{"forgotten"}, "--sequence=new=5")

	expect(t, exitDone, "frozen: forgotten;", "status", at)
	expect(t, exitDone, `"frozen_sequences":["forgotten"]`, "status", "--json", at)
	expect(t, exitDone, "resumed n1\nfrozen: forgotten;", "resume", at)
	expect(t, exitDone, "automatic  false", "sequence", "list", "orders", at)
	for name, want := range map[string]string{"a=b": "3000\n", "new": "5\n", "orders": "300000\n"} {
		expect(t, exitDone, want, "next", name, at)
	}
	expect(t, exitFailed, "frozen", "next", "forgotten", at)
	expect(t, exitDone, "300000\n", "acquire", "b", at)
}

func TestInterruptedChangeOfAStartLeavesTheSequenceFrozen(t *testing.T) {
	t.Parallel()
	n, at := startAlone(t)
	expect(t, exitDone, "", "sequence", "start", "s", "1000", at)
	expect(t, exitDone, "1000", "next", "s", at)
	n.restart(0, "--paused")
	expect(t, exitDone, "", "finish-recovery", "--yes", "--sequence=s=2000", at)

	// The proxy interrupts the command just before it gives the new start.
	ctx, interrupt := context.WithCancel(t.Context())
	node := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: n.Addr(0)})
	var changed atomic.Bool
	node.ModifyResponse = func(r *http.Response) error {
		if r.Request.Method != http.MethodGet && r.StatusCode < 300 {
			changed.Store(true)
		}
		return nil
	}
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if changed.Load() {
			interrupt()
			panic(http.ErrAbortHandler)
		}
		node.ServeHTTP(w, r)
	}))
	defer proxy.Close()
	args := []string{"finish-recovery", "--yes", "--sequence=s=3000", "--endpoints", proxy.URL}
	if code := run(ctx, args, t.Output(), t.Output()); code == exitDone {
		t.Fatalf("%q succeeded, want it interrupted", args)
	}
	expect(t, exitDone, "frozen: s;", "resume", at)
	expect(t, exitFailed, "frozen", "next", "s", at)
}

func TestPlanSaysWhichStartsItCannotCheck(t *testing.T) {
	t.Parallel()
	n, at := startAlone(t)
	expect(t, exitDone, "", "sequence", "start", "unused", "1000", at)
	expect(t, exitDone, "", "sequence", "start", "deleted", "1000", at)
	expect(t, exitDone, "", "sequence", "delete", "deleted", at)
	n.restart(0, "--paused")
	for name, doubt := range map[string]string{
		"unused": "Whether 5 is below an earlier start of unused", "deleted": "a deleted sequence named deleted had reached 5",
	} {
		expect(t, exitDone, doubt, "finish-recovery", "--dry-run", "--sequence", name+"=5", at)
		expect(t, exitUsage, "must be an integer from 1000", "finish-recovery", "--yes", "--sequence", name+"=5", at)
	}
}

// Without API keys, a node cannot tell this application from an operator.
func TestStartWinsAgainstAnApplicationThatRetriesItsOwn(t *testing.T) {
	t.Parallel()
	n, at := startAlone(t, "--paused")
	c, own := n.client(0), lease.StartRequest{Name: "s", Start: 1}
	_, err := c.StartSequence(t.Context(), own)
	must(t, err)
	ctx, stop := context.WithCancel(t.Context())
	var application sync.WaitGroup
	defer application.Wait()
	defer stop()
	application.Go(func() {
		for ctx.Err() == nil {
			c.StartSequence(ctx, own) // it ignores refusals
		}
	})
	expect(t, exitDone, "Whether an application starts s itself", "finish-recovery", "--dry-run", at)
	expect(t, exitDone, "Done.", "finish-recovery", "--yes", "--sequence=s=20000", at)
	expect(t, exitDone, "resumed", "resume", at)
	expect(t, exitDone, "20000\n", "next", "s", at)
}

func TestPlanNamesAutomaticSequencesThatTheFloorMayNotCover(t *testing.T) {
	t.Parallel()
	n, at := startAlone(t)
	expect(t, exitDone, "1", "next", "orders", at)
	n.restart(0, "--paused")
	expect(t, exitDone, "unchecked: orders continues above 100001;", "finish-recovery", "--yes", at)
	expect(t, exitDone, `"unchecked_sequences":[]`, "finish-recovery", "--yes", "--json", "--sequence=orders=160000", at)
	expect(t, exitDone, "resumed", "resume", at)
	expect(t, exitDone, "160000\n", "next", "orders", at)
}
