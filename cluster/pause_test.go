package cluster

import (
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/lease"
)

func TestGrantsNeedAMajorityThatIsNotPaused(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := startCluster(t, 3, nil)
		held := c.mustAcquire(c.leader(), "held", time.Hour)
		var resumed atomic.Bool
		c.config("n2").Paused = func() bool { return !resumed.Load() }
		c.config("n3").Paused = func() bool { return true }
		c.restartAll()
		forgotten, next := c.node("n1"), lease.NextRequest{Name: "s", Count: 1}
		wantRefused := func(_ any, err error) {
			t.Helper()
			if applied(err) != lease.AppliedNo || !strings.Contains(err.Error(), "grants are paused") {
				t.Errorf("got %v, want a refusal because of the pause", err)
			}
		}
		var early sync.WaitGroup // this request waits for the first leader
		early.Go(func() {
			if _, err := forgotten.Next(c.context(), next); !errors.Is(err, lease.ErrNoLeader) {
				t.Errorf("Next during the election: %v, want no-leader", err)
			}
		})
		c.waitReady(c.names...)
		early.Wait()
		for _, leader := range []string{"n1", "n3"} {
			c.eventually(leader+" leads", func() bool { return forgotten.MoveLeader(c.context(), leader) == nil })
			wantRefused(forgotten.Next(c.context(), next))
			wantRefused(forgotten.Acquire(c.context(), acquire("r", "h", time.Minute)))
			wantRefused(forgotten.Batch(c.context(), lease.BatchRequest{Operations: []lease.Operation{{Next: &next}}}))
		}
		_, renewErr := forgotten.Renew(c.context(), lease.RenewRequest{Resource: "held", Token: held.Token})
		_, _, startErr := forgotten.StartSequence(c.context(), lease.StartRequest{Name: "s", Start: 7})
		if err := errors.Join(renewErr, startErr); err != nil {
			t.Fatal(err)
		}

		resumed.Store(true)
		c.eventually("the first value is issued, although the leader is paused", func() bool {
			got, err := forgotten.Next(c.context(), next)
			return err == nil && got.First == 7
		})
		c.kill("n2")
		time.Sleep(5 * time.Second)
		wantRefused(forgotten.Next(c.context(), next))
		c.start("n2")
	})
}
