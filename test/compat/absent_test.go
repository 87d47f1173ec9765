package compat

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/lease"
)

// The leader alone applies the rule, so it also holds during an upgrade.
func TestLeaderThatWasAwayRepeatsNoToken(t *testing.T) {
	t.Parallel()
	for name, c := range testkit.Cases(t, map[string]struct {
		nodes   int
		release string // of the followers
	}{"three nodes": {3, ""}, "five nodes": {5, ""}, "released followers": {3, testbin.OldestCommit}}, "three nodes") {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			followers := testbin.Current(t)
			if c.release != "" {
				followers = testbin.ReleasedAt(t, c.release)
			}
			testAbsentLeader(t, clustertest.New(t, clustertest.Config{
				Nodes: c.nodes, Binary: followers, Args: []string{"--raft-timeout", "1s"},
			}))
		})
	}
}

func testAbsentLeader(t *testing.T, c *clustertest.Cluster) {
	// The long timeout stands in for a suspended virtual machine, whose timers do not run.
	c.UseFlags(0, testbin.Current(t), "--raft-timeout", "10s")
	testkit.Must(t, c.StartAll())
	c.AwaitReady(c.Others()...)
	grants := 0
	grant := func(node int) lease.Token {
		grants++
		l, err := clustertest.Connect(t, c.Endpoint(node)).Acquire(t.Context(),
			lease.AcquireRequest{Resource: fmt.Sprint("r", grants), Holder: "test", TTL: time.Hour})
		testkit.Must(t, err)
		return l.Token
	}
	testkit.Eventually(t, "n1 to lead", func() error {
		return testbin.Command(t, nil, testbin.Current(t), "leader", "transfer", "--to", "n1", "--endpoints", strings.Join(c.Endpoints(), ",")).Run()
	})
	grant(0)
	others, copies := c.Others(0), map[int]string{}
	for _, i := range others {
		copies[i] = t.TempDir() + "/copy"
		testkit.Pause(t, c.Process(i).Pid())
		testkit.Run(t, exec.Command("cp", "-a", c.DataDir(i), copies[i]))
		testkit.Must(t, c.Resume(i))
	}

	testkit.Must(t, c.Pause(0))
	testkit.Pause(t, c.Process(0).Pid())
	successor := c.AwaitLeader(0)
	grant(successor)
	last := grant(successor)
	for _, i := range others {
		testkit.Must(t, c.Kill(i))
		testkit.Must(t, os.RemoveAll(c.DataDir(i)))
		testkit.Must(t, os.Rename(copies[i], c.DataDir(i)))
	}
	for _, i := range others[:c.Size()/2] { // too few to elect a leader without n1
		testkit.Must(t, c.Start(i))
		testkit.Eventually(t, "a restored node to start", func() error { return c.Live(t.Context(), i) })
	}
	testkit.Must(t, c.Resume(0))
	// n1 stores the first attempt in its old term, and the retries have the same idempotency key.
	patient, err := client.New(client.Config{Endpoints: []string{c.Endpoint(0)}, RetryFor: 3 * time.Minute})
	testkit.Must(t, err)
	l, err := patient.Acquire(t.Context(), lease.AcquireRequest{Resource: "late", Holder: "test", TTL: time.Hour})
	testkit.Must(t, err)
	if l.Token <= last {
		t.Errorf("n1 granted token %d on its return, want one above its successor's %d", l.Token, last)
	}
}
