package main

import (
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/cmd/highwater/internal/server"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// This test runs the command line against one development cluster.
func TestScriptsPassOnASharedCluster(t *testing.T) { runScripts(t, "testdata/script") }

// This test runs the scripts that affect a whole cluster, each against its own.
func TestOwnScriptsPassOnSeparateClusters(t *testing.T) { runScripts(t, "testdata/own") }

func runScripts(t *testing.T, dir string) {
	testkit.SkipIfShort(t, "starts the binary")
	t.Parallel()
	cluster, err := server.Dev{Nodes: 3, LogLevel: "off", RaftTimeout: time.Second}.Start(t.Context(), io.Discard)
	must(t, err)
	t.Cleanup(func() {
		if err := cluster.Close(); err != nil {
			t.Error(err)
		}
		if _, err := os.Stat(cluster.DataDir); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("the temporary directory %s is left behind", cluster.DataDir)
		}
	})
	// The scripts run in parallel, after this function has returned; the
	// cleanup waits for them.
	testscript.Run(t, testscript.Params{
		Dir:                 dir,
		RequireExplicitExec: true,
		RequireUniqueNames:  true,
		Setup: func(env *testscript.Env) error {
			env.Setenv("HIGHWATER_ENDPOINTS", strings.Join(cluster.Endpoints(), ","))
			env.Setenv("ENDPOINT", cluster.Endpoints()[0])
			env.Setenv("LONG", strings.Repeat("x", 257))
			c, err := client.New(client.Config{Endpoints: cluster.Endpoints()})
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
	testkit.Until(scriptT{ts: ts}, args[1]+" to wait for "+args[0], func() bool {
		waiters, err := c.Queue(context.Background(), args[0])
		ts.Check(err)
		return slices.ContainsFunc(waiters, func(w lease.Waiter) bool { return w.Holder == args[1] })
	})
}

// scriptT lets a poll fail a script.
type scriptT struct {
	testing.TB
	ts *testscript.TestScript
}

func (scriptT) Helper()                             {}
func (s scriptT) Fatalf(format string, args ...any) { s.ts.Fatalf(format, args...) }

// code N CMD ARGS requires CMD to exit with code N.
func code(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: code N command args...")
	}
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	got := 0
	err = ts.Exec(args[1], args[2:]...)
	if ended, ok := errors.AsType[*exec.ExitError](err); ok {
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
