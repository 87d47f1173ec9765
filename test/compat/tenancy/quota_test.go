package tenancy

import (
	"context"
	"crypto/rand"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/lease"
)

// once returns a client that does not retry, so that a refusal is reported as it is.
func (s *site) once(name string, node int) *client.Client {
	c, err := client.New(client.Config{
		Endpoints: s.endpoints[node:], APIKey: s.keys[name].Key, OneAttempt: true, AttemptTimeout: time.Minute,
	})
	must(s.t, err)
	return c
}

func TestQuotasLimitOnlyTheirKey(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "200MiB")
	s := newSite(t, "--quota", "leases=1,sessions=1", "--quota", "waiters=1", "--quota", "sequences=1")
	s.start(testbin.Current(t), 1)
	s.awaitMetric(0, "highwater_memory_limit_bytes", 200<<20)
	ctx, noisy, quiet := t.Context(), s.client("noisy"), s.client("quiet")
	for kind, create := range map[string]func(*client.Client) error{
		"leases": func(c *client.Client) error { _, err := acquire(ctx, c, rand.Text()); return err },
		"sessions": func(c *client.Client) error {
			_, err := c.CreateSession(ctx, lease.CreateSessionRequest{Holder: "h", TTL: time.Hour})
			return err
		},
		"sequences": func(c *client.Client) error {
			_, err := c.Next(ctx, lease.NextRequest{Name: rand.Text()})
			return err
		},
	} {
		must(t, create(noisy))
		wantBusy(t, create(s.once("noisy", 0)), "quota of "+kind)
		must(t, create(quiet))
		must(t, create(quiet))
	}

	_, err := acquire(ctx, quiet, "contended")
	must(t, err)
	wait := lease.AcquireRequest{Resource: "contended", Holder: "h", TTL: time.Hour, Wait: time.Hour}
	waiting, cancel := context.WithCancel(ctx)
	defer cancel()
	go noisy.Acquire(waiting, wait)
	s.awaitMetric(0, `highwater_api_key_usage{api_key="noisy",kind="waiters"}`, 1)
	_, err = s.once("noisy", 0).Acquire(ctx, wait)
	wantBusy(t, err, "quota of waiters")

	s.setQuota(map[string]int{"leases": 2})
	s.awaitMetric(0, `highwater_api_key_quota{api_key="noisy",kind="leases"}`, 2)
	_, err = acquire(ctx, noisy, "second")
	must(t, err)
}

func TestDeletedSequenceSurvivesRestoreAndRecover(t *testing.T) {
	s, binary := newSite(t), testbin.Current(t)
	t.Setenv("HIGHWATER_API_KEY", s.keys["quiet"].Key)
	cli := func(args ...string) string {
		t.Helper()
		return run(t, binary, append(args, "--endpoints", s.endpoints[0])...)
	}
	useAndDelete := func(start int) {
		t.Helper()
		cli("sequence", "start", "orders", fmt.Sprint(start))
		if got := cli("next", "orders"); got != fmt.Sprint(start) {
			t.Fatalf("got %s, want %d", got, start)
		}
		cli("sequence", "delete", "orders")
	}
	wantRemembered := func(last lease.Token) {
		t.Helper()
		_, err := s.client("quiet").Next(t.Context(), lease.NextRequest{Name: "orders"})
		wantCode(t, err, lease.CodeSequenceFrozen)
		_, err = s.client("quiet").StartSequence(t.Context(), lease.StartRequest{Name: "orders", Start: last})
		wantCode(t, err, lease.CodeBadRequest)
	}
	s.start(binary, 1)
	useAndDelete(100)
	backup := filepath.Join(t.TempDir(), "backup")
	cli("snapshot", "save", backup)

	c := s.start(binary, 1)
	cli("snapshot", "restore", backup, "--yes", "--other-cluster")
	wantRemembered(100)
	useAndDelete(200)

	must(t, c.Kill(0))
	run(t, binary, "recover", "--no-pause", "--yes", "--node-id", "n1", "--data-dir", c.DataDir(0))
	must(t, c.Start(0))
	s.awaitReady()
	wantRemembered(200)
}
