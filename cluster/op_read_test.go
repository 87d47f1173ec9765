package cluster

import (
	"errors"
	"testing"
	"time"

	"github.com/highwater/highwater/lease"
)

// A node's state is as fresh as the leader's only after it has applied the same entry.
func TestFreshnessWaitsForTheEntry(t *testing.T) {
	t.Parallel()
	var applied uint64
	c := freshness{applied: func() uint64 { return applied }, term: func() uint64 { return 1 }}
	ageAt := func(index uint64) time.Duration {
		applied = index
		c.settle()
		return c.age()
	}
	if age := ageAt(0); age != unknownAge {
		t.Fatalf("age %v before anything is known", age)
	}
	start := time.Now()
	c.mark(leaderMark{start.Add(-time.Hour), 1, 0})
	c.mark(leaderMark{start.Add(-2 * time.Hour), 1, 0}) // an older report
	if age := ageAt(0); age < time.Hour || age > 2*time.Hour {
		t.Fatalf("age %v, want an hour", age)
	}
	c.mark(leaderMark{start.Add(-time.Minute), 1, 10})
	c.mark(leaderMark{start.Add(-time.Second), 1, 20}) // the earlier index is reached first
	if age := ageAt(9); age < time.Hour {
		t.Fatalf("age %v before entry 10 was applied", age)
	}
	if age := ageAt(10); age < time.Minute || age > time.Hour {
		t.Fatalf("age %v, want a minute", age)
	}
	c.mark(leaderMark{start.Add(-time.Second), 1, 20})
	if age := ageAt(20); age < time.Second || age > time.Minute {
		t.Fatalf("age %v, want a second", age)
	}
	c.mark(leaderMark{start.Add(-time.Minute), 1, 5}) // a delayed response
	if age := ageAt(20); age > time.Minute {
		t.Fatalf("age %v after a late answer", age)
	}
}

// A node that has heard from no leader since its start has not applied its log, so it has no state that a stale read
// could use.
func TestStaleReadsNeedAnAge(t *testing.T) { simulateInParallel(t, testStaleReadsNeedAnAge) }
func testStaleReadsNeedAnAge(t *testing.T) {
	c := startCluster(t, 3, nil)
	l := c.mustAcquire(c.leader(), "r", time.Minute)
	c.stopAll()
	alone := c.start("n1")
	_, age, err := alone.GetLease(c.context(), "r", true)
	if !errors.Is(err, lease.ErrNoLeader) || applied(err) != lease.AppliedNo || age != unknownAge {
		t.Errorf("stale read of a node that knows nothing: age %v, %v", age, err)
	}
	c.start("n2")
	c.waitReady("n1", "n2")
	got, age, err := alone.GetLease(c.context(), "r", true)
	if err != nil || got.Token != l.Token || age < 0 || age == unknownAge {
		t.Errorf("stale read of a ready node: %+v, age %v, %v", got, age, err)
	}
}
