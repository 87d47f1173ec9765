package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

func TestResumeAfterAnOverflowNeedsItsOwnFlag(t *testing.T) {
	testkit.SkipIfShort(t, "starts a thousand sequences")
	t.Parallel()
	const recorded = 1000
	adminLine, admin := authLine(t, "--name=admin", "--right=admin:*")
	appLine, app := authLine(t, "--name=app", "--right=sequence:*")
	keys := filepath.Join(t.TempDir(), "keys")
	must(t, os.WriteFile(keys, []byte(adminLine+appLine), 0o600))
	n := startNodes(t, "--paused", "--raft-timeout=1s", "--auth-file", keys)
	asAdmin := func(wantCode int, want string, args ...string) {
		t.Helper()
		p := startIn(t, "", "env", append([]string{"HIGHWATER_API_KEY=" + admin, command(t), n.at(0, 1)}, args...)...)
		if code := p.Wait(t); code != wantCode || !strings.Contains(p.Output.String(), want) {
			t.Fatalf("%q: exit code %d, want %d and %q in:\n%s", args, code, wantCode, want, p.Output.String())
		}
	}
	connect := func(key string) *client.Client {
		c, err := client.New(client.Config{Endpoints: []string{n.Endpoint(0)}, APIKey: key, OneAttempt: key == app})
		must(t, err)
		t.Cleanup(func() { c.Close() })
		return c
	}
	application, operator := connect(app), connect(admin)
	start := func(i int) lease.StartRequest { return lease.StartRequest{Name: fmt.Sprint("s", i), Start: 1} }
	for i := range recorded + 1 {
		if _, err := application.StartSequence(t.Context(), start(i)); !errors.Is(err, lease.ErrNoLeader) {
			t.Fatalf("the application's start of s%d: %v, want a refusal", i, err)
		}
	}
	asAdmin(exitDone, "more sequences than could be recorded on n1", "finish-recovery", "--yes")
	asAdmin(exitFailed, "could repeat values: s0, ", "resume", "--accept-overflow")
	if _, err := operator.ResumeNodeDespiteOverflow(t.Context()); err == nil || !strings.Contains(err.Error(), "s0, ") {
		t.Fatalf("ResumeNodeDespiteOverflow: %v, want a refusal because of the recorded starts", err)
	}

	var starting sync.WaitGroup
	for worker := range 10 {
		starting.Go(func() {
			for i := worker; i < recorded; i += 10 {
				if _, err := operator.StartSequence(t.Context(), start(i)); err != nil {
					t.Error(err)
				}
			}
		})
	}
	starting.Wait()
	if _, err := operator.ResumeNode(t.Context()); err == nil || !strings.Contains(err.Error(), "could be recorded on n1") {
		t.Fatalf("ResumeNode: %v, want a refusal because of the overflow", err)
	}
	n.kill(2)
	asAdmin(exitFailed, "highwater resume --accept-overflow", "resume", "--yes")
	asAdmin(exitDone, "could not ask n3 which sequences applications have tried to start there\nresumed n1\nresumed n2\n",
		"resume", "--yes", "--accept-overflow")
}
