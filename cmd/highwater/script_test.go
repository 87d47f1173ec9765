package main

import (
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/lease"
)

// TestMain makes this test binary act as the command when it is started under the name highwater.
func TestMain(m *testing.M) {
	// Under -race, every child process would otherwise sleep for a second before it exits.
	os.Setenv("GORACE", "atexit_sleep_ms=0 "+os.Getenv("GORACE"))
	testscript.Main(m, map[string]func(){"highwater": main, "sabotage": sabotage, "application": application})
}

// This test runs the command line against one development cluster.
func TestScriptsPassOnASharedCluster(t *testing.T) { runScripts(t, "testdata/script") }

// This test runs the scripts that affect a whole cluster, each against its own.
func TestOwnScriptsPassOnSeparateClusters(t *testing.T) { runScripts(t, "testdata/own") }

// fullSuiteOnly keeps a test that is slow or needs other programs out of the -short suite.
func fullSuiteOnly(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("part of the full suite")
	}
}

func runScripts(t *testing.T, dir string) {
	fullSuiteOnly(t)
	t.Parallel()
	dev := Dev{Nodes: 3, LogLevel: "off", raftTimeout: time.Second}
	if err := dev.Validate(); err != nil {
		t.Fatal(err)
	}
	cluster, err := dev.Start(t.Context(), io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := cluster.Close(); err != nil {
			t.Error(err)
		}
		if _, err := os.Stat(cluster.dataDir); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("the temporary directory %s is left behind", cluster.dataDir)
		}
	})
	// The scripts run in parallel, after this function has returned; the
	// cleanup waits for them.
	testscript.Run(t, testscript.Params{
		Dir:                 dir,
		RequireExplicitExec: true,
		RequireUniqueNames:  true,
		Setup: func(env *testscript.Env) error {
			env.Setenv("HIGHWATER_ENDPOINTS", strings.Join(cluster.endpoints(), ","))
			env.Setenv("ENDPOINT", cluster.endpoints()[0])
			env.Setenv("LONG", strings.Repeat("x", 257))
			c, err := client.New(client.Config{Endpoints: cluster.endpoints()})
			if err != nil {
				return err
			}
			env.Values["client"] = c
			env.Setenv("EVENTS", position(t, c).String())
			return nil
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"code":  code,
			"keep":  keep,
			"await": await,
		},
	})
}

// position returns the position after the last event.
func position(t *testing.T, c *client.Client) (at lease.EventID) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	for _, err := range c.Events(ctx, client.EventsRequest{}, func(id lease.EventID) { at = id; cancel() }) {
		if err != nil && ctx.Err() == nil {
			t.Fatal(err)
		}
	}
	return at
}

// await RESOURCE HOLDER waits until the holder is queued for the resource.
func await(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: await resource holder")
	}
	c := ts.Value("client").(*client.Client)
	for range 3000 {
		waiters, err := c.Queue(context.Background(), args[0])
		ts.Check(err)
		for _, w := range waiters {
			if w.Holder == args[1] {
				return
			}
		}
		time.Sleep(20 * time.Millisecond) // polls, because it reads only the queue
	}
	ts.Fatalf("%s does not wait for %s", args[1], args[0])
}

// code N CMD ARGS requires CMD to exit with code N.
func code(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: code N command args...")
	}
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	got := 0
	err = ts.Exec(args[1], args[2:]...)
	var ended *exec.ExitError
	if errors.As(err, &ended) {
		got = ended.ExitCode()
	} else {
		ts.Check(err)
	}
	if got != want {
		ts.Fatalf("exit code %d, want %d", got, want)
	}
}

// keep VAR stores the last standard output, without its newline, in a variable.
func keep(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: keep variable")
	}
	ts.Setenv(args[0], strings.TrimSuffix(ts.ReadFile("stdout"), "\n"))
}

// eventually polls until a condition holds, because the states of processes have no events.
func eventually(t *testing.T, what string, holds func(context.Context) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	poll := time.NewTicker(20 * time.Millisecond)
	defer poll.Stop()
	for {
		err := holds(ctx)
		if err == nil {
			return
		}
		select {
		case <-poll.C:
		case <-ctx.Done():
			t.Fatalf("%s: %v", what, err)
		}
	}
}
