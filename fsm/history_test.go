package fsm

import (
	"slices"
	"testing"
)

// After a restore, a resource can have several ended leases without a successor.
func TestReloadedHistoryRecordsTheSameSuccessors(t *testing.T) {
	var running, reloaded history
	running.add(&endedLease{order: 1, token: 1, resources: []string{"a"}})
	running.add(&endedLease{order: 2, token: 2, resources: []string{"a", "b"}})
	running.supersede("b", 3)
	for e := range running.view().all() {
		reloaded.add(&e)
	}
	running.supersede("a", 4)
	reloaded.supersede("a", 4)
	if !slices.Equal(reloaded.successors, running.successors) {
		t.Errorf("successors are %v, want %v", reloaded.successors, running.successors)
	}
}
