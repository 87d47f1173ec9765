package main

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/lease"
)

func TestNodeKeepsTheOddDirectoryThatAReleaseCreated(t *testing.T) {
	t.Parallel()
	cwd := t.TempDir()
	dir := filepath.Join(t.TempDir(), "data")
	c := serveCase(t, "--data-dir", `"`+dir+"\"\r")
	url := "http://" + c.addr
	api := clustertest.Connect(t, url)
	// Releases up to v0.2.0 kept the quotes and the carriage return, and so created a relative directory.
	must(t, os.MkdirAll(filepath.Join(cwd, `"`+dir+"\"\r"), 0o700))
	old := startIn(t, cwd, command(t), c.args...)
	awaitReady(t, url)
	granted, err := api.Acquire(t.Context(), lease.AcquireRequest{Resource: "a", Holder: "A", TTL: time.Hour})
	must(t, err)
	old.Signal(t, syscall.SIGTERM)
	old.Wait(t)

	upgraded := startIn(t, cwd, command(t), c.args...)
	awaitReady(t, url)
	if held, err := api.Get(t.Context(), "a"); err != nil || held.Token != granted.Token {
		t.Errorf("got %+v, %v; want token %d", held, err, granted.Token)
	}
	upgraded.AwaitOutput(t, "starting highwater", 1)
	if !strings.Contains(upgraded.Output.String(), "warning: --data-dir: using") || pathExists(dir) {
		t.Errorf("there is no warning, or %s was created", dir)
	}
}
