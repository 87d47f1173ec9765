//go:build integration || slow

package tenancy

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/cluster"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/lease"
)

// New nodes have quotas and a memory limit from the start. Neither may reach the log while an old node remains,
// whichever version leads. package chaos checks an upgrade's history for linearizability.
func TestRollingUpgradeEnablesQuotasAtTheEnd(t *testing.T) {
	old := testbin.Released(t)
	t.Setenv("GOMEMLIMIT", "256MiB")
	s := newSite(t)
	c := s.start(old, 3)
	s.setQuota(map[string]int{"leases": 1}) // old nodes reject the file and keep their keys
	ctx, operator := t.Context(), s.client("quiet")
	held, err := acquire(ctx, s.client("noisy"), "held")
	must(t, err)
	first, err := operator.Next(ctx, lease.NextRequest{Name: "old"})
	must(t, err)
	deletion := lease.DeleteSequenceRequest{Name: "old"}

	for i := range 3 {
		s.underLoad(func() {
			_, err := c.Stop(ctx, i)
			must(t, err)
			c.Use(i, testbin.Current(t))
			must(t, c.Start(i))
			s.awaitReady()
		})
		if i == 2 {
			break
		}
		for _, leader := range []string{"n3", "n1"} {
			testkit.Eventually(t, leader+" to lead", func() error { _, err := operator.MoveLeader(ctx, leader); return err })
			noisy := s.client("noisy", s.endpoints[i])
			_, err = acquire(ctx, noisy, rand.Text())
			must(t, err)
			for _, err := range noisy.Sessions(ctx) { // this query carries the caller too
				must(t, err)
			}
			wantCode(t, s.client("quiet", s.endpoints[i]).DeleteSequence(ctx, deletion), lease.CodeRefused)
		}
		testkit.Eventually(t, "equal states", s.statesAgree)
	}

	for i := range 3 {
		s.awaitMetric(i, "highwater_state_limit_bytes", capacityAt256MiB)
		testkit.Eventually(t, "a definite response", func() error {
			if _, err = acquire(ctx, s.once("noisy", i), "over"); err == nil || errors.Is(err, lease.ErrTooBusy) {
				return nil
			}
			return err
		})
		wantBusy(t, err, "quota of leases")
		must(t, s.client("quiet", s.endpoints[i]).DeleteSequence(ctx, deletion))
		next, err := operator.Next(ctx, lease.NextRequest{Name: "old"})
		if err != nil || next.First <= first.Last {
			t.Fatalf("Next returned %+v, %v; want values above %+v", next, err, first)
		}
		first = next
	}
	_, err = s.client("noisy").Renew(ctx, lease.RenewRequest{Resource: "held", Token: held.Token})
	must(t, err)
	testkit.Eventually(t, "equal states", s.statesAgree)
}

// underLoad runs step while clients of both API keys work, and checks that their tokens and values increase.
func (s *site) underLoad(step func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var workers sync.WaitGroup
	defer workers.Wait()
	defer cancel()
	var rounds atomic.Int64
	for i := range 6 {
		c := s.client([]string{"noisy", "quiet"}[i%2], s.endpoints[i%3], s.endpoints[(i+1)%3])
		workers.Go(func() {
			var lastToken, lastValue lease.Token
			for ctx.Err() == nil {
				token, value, err := work(ctx, c)
				if err != nil {
					continue // an election, or the quota once it applies
				}
				if token <= lastToken || value <= lastValue {
					s.t.Errorf("token %d after %d, value %d after %d", token, lastToken, value, lastValue)
				}
				lastToken, lastValue = token, value
				rounds.Add(1)
			}
		})
	}
	progress := func() {
		want := rounds.Load() + 50
		testkit.Until(s.t, "the clients to make progress", func() bool { return rounds.Load() >= want })
	}
	progress()
	step()
	progress()
}

func work(ctx context.Context, c *client.Client) (token, value lease.Token, err error) {
	held, err := c.Acquire(ctx, lease.AcquireRequest{Resource: "work", Holder: "h", TTL: time.Second, Wait: time.Second})
	if err != nil {
		return 0, 0, err
	}
	next, err := c.Next(ctx, lease.NextRequest{Name: "work"})
	released := c.Release(context.WithoutCancel(ctx), lease.ReleaseRequest{Resource: "work", Token: held.Token})
	return held.Token, next.Last, errors.Join(err, released)
}

// statesAgree compares the nodes' snapshots byte for byte.
func (s *site) statesAgree() error {
	var first string
	for i := range s.endpoints {
		backup, err := s.get(i, "/v1/cluster/backup?stale=true")
		if err != nil {
			return err
		}
		r := strings.NewReader(backup)
		header, err := cluster.ReadBackupHeader(r)
		must(s.t, err)
		state, _ := io.ReadAll(r)
		if i == 0 {
			first = string(state)
		} else if string(state) != first {
			return fmt.Errorf("%s differs from n1 at index %d", header.Node, header.Index)
		}
	}
	return nil
}
