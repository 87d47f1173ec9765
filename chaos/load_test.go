package chaos

import (
	"slices"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// awaitRecord waits until the history has a matching record.
func awaitRecord(t *testing.T, h *History, what string, match func(Record) bool) {
	t.Helper()
	testkit.Until(t, what, func() bool { return slices.ContainsFunc(h.Records(), match) })
}

// TestFailoverUnderLoad kills the leader of three processes under all workloads, and checks the history.
func TestFailoverUnderLoad(t *testing.T) {
	t.Parallel()
	c := startCluster(t, ClusterConfig{})
	h := NewHistory()
	rules := Rules{Least: Least{OpAcquire: 20, OpHold: 2}, Late: 2 * time.Second}
	underLoad(t, eightClients(c), h, rules, func() {
		awaitSuccesses(t, h, 200)
		old := awaitLeader(t, c, -1)
		must(t, c.Kill(old))
		awaitLeader(t, c, old)
		elected := h.Now()
		awaitRecord(t, h, "a stream to report a revocation", func(r Record) bool {
			return r.Event == lease.EventRevoked && r.Invoke > elected
		})
		awaitRecord(t, h, "a disconnected holder to give up", func(r Record) bool {
			return r.Isolated && r.Code == lease.CodeLeaseLost
		})
		awaitRecord(t, h, "a pool to grant a slot with a minimum hold", func(r Record) bool {
			return r.Granted != "" && r.MinHoldMs > 0
		})
		awaitSuccesses(t, h, 200)
	})
	rules.Least[OpWatch] = 1 // a watch is recorded only when it ends
	judge(t, h, rules)
}

func TestStallInProgressIsRecordedAtStop(t *testing.T) {
	h := NewHistory()
	stalling := make(chan struct{}, 100)
	stop := recordStalls(h, "disk", time.Millisecond, func() bool {
		stalling <- struct{}{}
		time.Sleep(2 * stallThreshold) // the stall itself
		return false
	})
	<-stalling
	stop()
	if all := h.Records(); len(all) == 0 || all[0].Op != OpStall || all[0].WaitedMs < stallThreshold.Milliseconds() {
		t.Errorf("records: %v", all)
	}
}

func TestOverloadIsRecordedAsAStall(t *testing.T) {
	h := NewHistory()
	defer recordStalls(h, "cpu", stallProbeInterval, func() bool { return true })()
	awaitRecord(t, h, "a stall", func(r Record) bool { return r.Op == OpStall && r.WaitedMs > 0 })
}
