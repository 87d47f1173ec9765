package cluster

import (
	"fmt"
	"os"
	"regexp"
	"testing"
)

// An excuse is a documented limit of the product, for which a check accepts what would otherwise be a violation.
// internal/simulate/README.md gives the conditions of each.
type excuse string

const (
	excuseNewerDataDown   excuse = "newer-data-down"
	excuseNewerDataHidden excuse = "newer-data-hidden"
	excuseLateCommit      excuse = "late-commit"
	excuseClockWarning    excuse = "clock-warning"
	excuseClockUndetected excuse = "clock-undetected"
	excuseOldLeaderExited excuse = "old-leader-exited"
	excuseWrongLeader     excuse = "wrong-leader"
	excuseReplacedLog     excuse = "replaced-log"
	excuseNoQuorum        excuse = "no-quorum"
	excuseLongElection    excuse = "long-election"
	excusePriorityWait    excuse = "priority-wait"
)

var allExcuses = []excuse{
	excuseNewerDataDown, excuseNewerDataHidden, excuseLateCommit, excuseClockWarning, excuseClockUndetected,
	excuseOldLeaderExited, excuseWrongLeader, excuseReplacedLog, excuseNoQuorum, excuseLongElection, excusePriorityWait,
}

// excuse records that the run has used an excuse.
func (e *evidence) excuse(x excuse) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.excused[x] = true
}

// printExcuses tells scripts/simulate which excuses exist, and which of them the completed run has used.
func (e *evidence) printExcuses() {
	for _, x := range allExcuses {
		fmt.Println("excuse", x, e.excused[x])
	}
}

func TestEveryExcuseCitesADocumentedLimit(t *testing.T) {
	readme, err := os.ReadFile("internal/simulate/README.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, x := range allExcuses {
		if !regexp.MustCompile("`" + string(x) + "`" + `\]\(\S*/failures\.md#`).Match(readme) {
			t.Errorf("the simulator's README does not link %s to a section of failures.md", x)
		}
	}
}
