package main

import (
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/lease"
)

func TestNodeKeepsTheOddDirectoryThatAReleaseCreated(t *testing.T) {
	t.Parallel()
	released, cwd := testbin.Released(t), t.TempDir()
	dir := filepath.Join(t.TempDir(), "data")
	c := serveCase(t, "--data-dir", `"`+dir+"\"\r")
	api, err := client.New(client.Config{Endpoints: []string{"http://" + c.addr}})
	if err != nil {
		t.Fatal(err)
	}
	old := startIn(t, cwd, released, c.args...)
	eventually(t, "the release is ready", api.Ready)
	granted, err := api.Acquire(t.Context(), lease.AcquireRequest{Resource: "a", Holder: "A", TTL: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	old.signal(t, syscall.SIGTERM)
	old.wait(t)

	upgraded := startIn(t, cwd, command(t), c.args...)
	eventually(t, "the upgraded node is ready", api.Ready)
	if held, err := api.Get(t.Context(), "a"); err != nil || held.Token != granted.Token {
		t.Errorf("got %+v, %v; want token %d", held, err, granted.Token)
	}
	upgraded.awaitOutput(t, "starting highwater", 1)
	if !strings.Contains(upgraded.output.String(), "warning: --data-dir: using") || pathExists(dir) {
		t.Errorf("there is no warning, or %s was created", dir)
	}
}
