package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"

	"github.com/highwater/highwater/lease"
)

func (c *testCluster) backup(n *Node, stale bool) []byte {
	c.Helper()
	var b bytes.Buffer
	if err := n.Backup(c.context(), &b, stale); err != nil {
		c.Fatal(err)
	}
	return b.Bytes()
}

// A backup is taken through a follower, and restored through another node after further grants. Afterwards tokens and
// values are larger, live leases cannot be renewed, and waiters have an error. A truncated file changes nothing.
func TestBackupAndRestore(t *testing.T) { simulateInParallel(t, testBackupAndRestore) }
func testBackupAndRestore(t *testing.T) {
	c := startCluster(t, 3, nil)
	first := c.mustAcquire(c.leader(), "a", time.Hour)
	if _, _, err := c.leader().StartSequence(c.context(), lease.StartRequest{Name: "told", Start: 5}); err != nil {
		t.Fatal(err)
	}
	backup := c.backup(c.follower(), false)
	h, contents, err := InspectBackup(bytes.NewReader(backup))
	if err != nil || h.LastToken != first.Token || h.ClusterID != c.leader().store.Identity().ClusterID || contents.Leases != 1 || len(contents.Frozen) != 1 || h.Stale {
		t.Fatalf("%+v, %+v, %v", h, contents, err)
	}
	last := c.mustAcquire(c.follower(), "b", time.Hour)
	if _, _, err := c.leader().StartSequence(c.context(), lease.StartRequest{Name: "later", Start: 50}); err != nil {
		t.Fatal(err)
	}
	waiter, _ := c.join(c.follower(), patient("b", "w", time.Hour))

	before := c.leader().machine.Info()
	for _, bad := range []io.Reader{
		bytes.NewReader(nil), strings.NewReader("HWBK"), bytes.NewReader(backup[:len(backup)-1]), bytes.NewReader(append(bytes.Clone(backup), 0)),
		io.MultiReader(bytes.NewReader(backup[:100]), iotest.ErrReader(errors.New("it broke off"))),
	} {
		var e *lease.Error
		if _, err := c.follower().Restore(c.context(), bad, lease.RestoreRequest{}); !errors.As(err, &e) || e.Field != "file" {
			t.Errorf("%v", err)
		}
	}
	if after := c.leader().machine.Info(); after.LastToken != before.LastToken || after.Leases != before.Leases || after.Waiters != before.Waiters {
		t.Errorf("%+v, and before %+v", after, before)
	}

	done, err := c.follower().Restore(c.context(), bytes.NewReader(backup), lease.RestoreRequest{})
	if err != nil || done.Ended != 2 || !slices.Equal(done.Frozen, []string{"later", "told"}) || done.Floor.Held != 0 || done.Floor.Floor <= last.Token {
		t.Errorf("%+v, %v", done, err)
	}
	var e *lease.Error
	if o := <-waiter; !errors.As(o.err, &e) || e.Reason != lease.ReasonRestored {
		t.Errorf("%+v", o)
	}
	for _, l := range []lease.Lease{first, last} {
		if _, err := c.follower().Renew(c.context(), lease.RenewRequest{Resource: l.Resource, Token: l.Token}); !errors.As(err, &e) || e.Reason != lease.ReasonRestored {
			t.Errorf("%v", err)
		}
	}
	if _, _, err := c.follower().Revoke(c.context(), lease.RevokeRequest{Resource: "a"}); err != nil {
		t.Errorf("Revoke of the restored lease: %v", err)
	}
	if l := c.mustAcquire(c.follower(), "a", time.Minute); l.Token <= done.Floor.Floor || l.Token <= last.Token {
		t.Errorf("%+v after %+v", l, done)
	}
	if _, err := c.leader().Next(c.context(), lease.NextRequest{Name: "told", Count: 1}); !errors.Is(err, lease.ErrSequenceFrozen) {
		t.Errorf("%v", err)
	}
	for _, name := range c.names {
		if left, _ := filepath.Glob(filepath.Join(c.config(name).DataDir, "restore-*")); len(left) != 0 {
			t.Errorf("%v are left", left)
		}
	}
	// The nodes reach the same state from their logs.
	for _, name := range c.names {
		c.kill(name)
	}
	for _, name := range c.names {
		c.start(name)
	}
	c.waitReady(c.names...)
}

// A backup of another cluster, or one whose floor the clock cannot guarantee, is refused with a remedy.
func TestUnsafeRestoreIsRefusedWithARemedy(t *testing.T) {
	simulateInParallel(t, testUnsafeRestoreIsRefusedWithARemedy)
}
func testUnsafeRestoreIsRefusedWithARemedy(t *testing.T) {
	other := startCluster(t, 1, func(_ int, config *Config) { config.TokenFloor = 600_000_000_000_000 })
	other.mustAcquire(other.leader(), "a", time.Hour)
	backup := other.backup(other.leader(), true)
	c := startCluster(t, 3, nil)
	restore := func(r lease.RestoreRequest) error {
		_, err := c.follower().Restore(c.context(), bytes.NewReader(backup), r)
		return err
	}
	var e *lease.Error
	if err := restore(lease.RestoreRequest{}); !errors.As(err, &e) || e.Code != lease.CodeRefused || !strings.Contains(e.Procedure, "--other-cluster") {
		t.Errorf("%+v", err)
	}
	if err := restore(lease.RestoreRequest{OtherCluster: true}); !errors.As(err, &e) || e.Code != lease.CodeRefused || !strings.Contains(e.Procedure, "--token-floor") {
		t.Errorf("%+v", err)
	}
	if err := restore(lease.RestoreRequest{OtherCluster: true, AtLeast: 700_000_000_000_000}); !errors.As(err, &e) || e.Field != "token_floor" {
		t.Errorf("%+v", err)
	}
	if err := restore(lease.RestoreRequest{OtherCluster: true, AtLeast: 700_000_000_000_000, Force: true}); err != nil {
		t.Errorf("%+v", err)
	}
	// A backup from a later version is not reported as corrupt. The byte after each magic string is a version.
	for _, at := range []int{len(backupMagic), bytes.Index(backup, []byte("HWFS")) + 4} {
		later := bytes.Clone(backup)
		later[at] += 100
		if _, _, err := InspectBackup(bytes.NewReader(later)); err == nil || !strings.HasPrefix(err.Error(), "requires a newer version of highwater") {
			t.Error(err)
		}
	}
	if l := c.mustAcquire(c.leader(), "a", time.Minute); l.Token != 700_000_000_000_001 {
		t.Errorf("%+v", l)
	}
}

// Without a quorum, a stale backup succeeds and any other is refused.
func TestStaleBackupNeedsNoQuorum(t *testing.T) { simulateInParallel(t, testStaleBackupNeedsNoQuorum) }
func testStaleBackupNeedsNoQuorum(t *testing.T) {
	c := startCluster(t, 3, func(_ int, config *Config) { config.LeaderWait = 100 * time.Millisecond })
	l := c.mustAcquire(c.leader(), "a", time.Hour)
	last := c.follower()
	c.eventually("it has the lease", func() bool { return last.machine.Info().LastToken == l.Token })
	for _, name := range c.others(last.cfg.NodeID) {
		c.kill(name)
	}
	c.eventually("no leader is known", func() bool { return !last.leader.current().known() })
	var b bytes.Buffer
	if err := last.Backup(c.context(), &b, false); err == nil || b.Len() != 0 {
		t.Errorf("%v, %d bytes", err, b.Len())
	}
	if h, _, err := InspectBackup(bytes.NewReader(c.backup(last, true))); err != nil || !h.Stale || h.LastToken != l.Token {
		t.Errorf("%+v, %v", h, err)
	}
	// After a restart it cannot know how much of its log was committed, although its disk is not empty.
	c.kill(last.cfg.NodeID)
	last = c.start(last.cfg.NodeID)
	c.eventually("it says what it has", func() bool {
		err := last.Ready()
		return err != nil && strings.Contains(err.Error(), "the log up to entry ")
	})
}

// The leader dies at each step of a restore, both before the entry and after its commit. All nodes then have the old
// state or all have the new one, and the response is true.
func TestLeaderDiesDuringARestore(t *testing.T) {
	heavy(t)
	simulateInParallel(t, testLeaderDiesDuringARestore)
}
func testLeaderDiesDuringARestore(t *testing.T) {
	type step struct {
		entries   atomic.Int32 // the number that may commit before the kill
		committed bool
		reached   chan struct{}
		release   chan struct{}
	}
	var at atomic.Pointer[step]
	stop := func(committed bool) {
		if s := at.Load(); s != nil && s.committed == committed && s.entries.Add(-1) == 0 {
			close(s.reached)
			<-s.release
		}
	}
	c := startCluster(t, 3, func(_ int, config *Config) {
		var commands int // in the entry in flight; ticks and reads have none
		config.hooks.stamped = func(n int) {
			commands = n
			if n > 0 {
				stop(false)
			}
		}
		config.hooks.committed = func(*flight) {
			if commands > 0 {
				stop(true)
			}
		}
	})
	var batch lease.BatchRequest
	for i := range 1000 {
		name := fmt.Sprintf("%0500d", i)
		batch.Operations = append(batch.Operations, lease.Operation{Next: &lease.NextRequest{Name: name, Count: 1}})
	}
	if _, err := c.leader().Batch(c.context(), batch); err != nil {
		t.Fatal(err)
	}
	backup := c.backup(c.leader(), false)
	const steps = 3 // two chunks, and the last entry
	for round := range 2 * steps {
		committed := round%2 == 1
		if os.Getenv("HIGHWATER_SOAK") == "" && committed != (round/2%2 == 1) {
			continue
		}
		old, through := c.leader(), c.follower()
		held := c.mustAcquire(through, fmt.Sprint("a", round), time.Hour)
		s := &step{committed: committed, reached: make(chan struct{}), release: make(chan struct{})}
		s.entries.Store(int32(round/2 + 1))
		at.Store(s)
		answer := make(chan error, 1)
		go func() {
			_, err := through.Restore(c.context(), bytes.NewReader(backup), lease.RestoreRequest{})
			answer <- err
		}()
		select {
		case <-s.reached:
		case err := <-answer:
			t.Fatalf("the restore has fewer than %d entries: %v", round/2+1, err)
		}
		at.Store(nil)
		c.isolate(old.cfg.NodeID)
		close(s.release)
		c.kill(old.cfg.NodeID)
		err := <-answer
		c.net.healAll()
		c.start(old.cfg.NodeID)
		c.waitReady(c.names...)
		info, _, tokenErr := through.GetToken(c.context(), held.Token, false)
		if tokenErr != nil {
			t.Fatal(tokenErr)
		}
		switch {
		case err == nil && info.Restored:
		case err != nil && applied(err) == lease.AppliedUnknown:
		case err != nil && !info.Restored:
		default:
			t.Errorf("step %d, committed: %t: the answer is %v, and the token is %+v", round/2+1, committed, err, info)
		}
		c.released(through, held)
		c.check()
	}
}

// The last entry of a restore is applied, but its response is lost. Another restore completes before the retry.
func TestRetryAfterAnotherRestoreReportsAnUnknownOutcome(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		var onCommit atomic.Pointer[func()]
		c := startCluster(t, 3, func(_ int, c *Config) {
			c.hooks.committed = func(entry *flight) {
				if slices.ContainsFunc(entry.calls, func(c *call) bool { return c.pausesGrants }) {
					if f := onCommit.Swap(nil); f != nil {
						(*f)()
					}
				}
			}
		})
		l, f := c.leader(), c.follower()
		c.mustAcquire(l, "r", time.Hour)
		backup := c.backup(l, false)
		restore := func(n *Node) error {
			_, err := n.Restore(c.context(), bytes.NewReader(backup), lease.RestoreRequest{})
			return err
		}
		second := make(chan error, 1)
		onCommit.Store(new(func() {
			c.net.cut(l.cfg.NodeID, f.cfg.NodeID)
			f.forwardClient.connect(f.leader.current()).close()
			go func() { second <- restore(l) }()
		}))
		first := make(chan error, 1)
		go func() { first <- restore(f) }()
		generations := map[lease.Generation]bool{}
		c.eventually("both restores are applied", func() bool {
			generations[l.machine.Info().Position.Generation] = true
			return len(generations) == 3
		})
		c.net.healAll()

		e, _ := errors.AsType[*lease.Error](<-first)
		if e == nil || e.Applied != lease.AppliedUnknown || !strings.Contains(e.Detail, "superseded") ||
			strings.Contains(e.Procedure, "nothing") {
			t.Errorf("the first restore was applied, and reports %+v", e)
		}
		if err := <-second; err != nil {
			t.Errorf("the second restore: %v", err)
		}
	})
}

// A node that restarts without a quorum has not applied its log. Its backup would look intact but lack acknowledged
// writes.
func TestNoBackupBeforeTheLogIsApplied(t *testing.T) {
	simulateInParallel(t, testNoBackupBeforeTheLogIsApplied)
}
func testNoBackupBeforeTheLogIsApplied(t *testing.T) {
	c := startCluster(t, 3, nil)
	c.mustAcquire(c.leader(), "a", time.Hour)
	for _, name := range c.names {
		c.kill(name)
	}
	n := c.start("n1")
	c.eventually("Raft runs", func() bool { return n.raft.Load() != nil })
	var b bytes.Buffer
	if err := n.Backup(c.context(), &b, true); !errors.Is(err, lease.ErrNoLeader) || b.Len() > 0 {
		t.Errorf("%v, %d bytes", err, b.Len())
	}
}
