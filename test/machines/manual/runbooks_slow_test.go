//go:build slow

package manual

import (
	"strings"
	"testing"
)

func TestRunbookIncidentsAreResolved(t *testing.T) {
	t.Parallel()
	for _, incident := range incidents {
		t.Run(incident.name, func(t *testing.T) {
			t.Parallel()
			resolve(t, incident)
		})
	}
}

// Each runbook finds the settings and directories that the earlier ones have left.
func TestRunbooksWorkOneAfterAnother(t *testing.T) {
	t.Parallel()
	const settled = "await healthy 3\n"
	quorum := incident{"lost quorum", recoverQuorum, settled + lostQuorum, recovered}
	restored := incident{"restored volumes", restoredVolumes, settled + restoredAll, recovered}
	backup := incident{"rebuild", backupSteps + thenStart, settled + lostFiles, recovered}
	memory := incident{"lost files", recoverQuorum, settled + lostFiles, recovered}
	empty := incident{"no backup", withoutBackup, settled + emptyDisks, recovered}
	split := incident{"old cluster", keepOldCluster, settled + splitBrain, recovered}
	for name, series := range map[string][]incident{
		"rebuilds": {backup, memory, backup, empty, restored, split},
		"quorums":  {quorum, restored, quorum},
		"by hand": {
			{"rebuild" + byHand, backupSteps + thenJoin, backup.cause, recovered},
			{"lost quorum", survivorSteps + thenJoin, quorum.cause, recovered},
			{"no backup", emptyStepsByHand, backup.cause, recovered},
			split,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			series[0].cause = working + series[0].cause
			resolve(t, series...)
		})
	}
}

// The tests in life_slow_test.go follow the other sections of Membership.
func TestRunbookOperationsWorkAsPrinted(t *testing.T) {
	t.Parallel()
	sh := newMachines(t)
	sh.setUpWithInit()
	sh.must("start 1 2 3; await healthy 3; adopt")
	sh.follow(membershipPage, []string{"Check health", "Transfer leadership", "Upgrade or restart"}, nil)
	sh.must(`stop 2; rm -r n2/lib/highwater; start 2; await "logged n2 'waiting to join the cluster'"`)
	sh.follow(membershipPage, []string{"Replace a node"}, func(_, command string) string {
		if strings.HasPrefix(command, "ssh") { // as the page says for a node that waits
			return skipped
		}
		return command
	})
	sh.must("healthy 3")
	sh.follow(membershipPage, []string{"Replace a node"}, nil)
	sh.must("[ -d n2/lib/highwater.old/wal ]; healthy 3; use; start_application")
	sh.follow("docs/operate/backups.md", nil, nil)
	sh.must("served")
	sh.checkNothingRepeats()
}

func TestRunbookOperationsWorkInAClusterSetUpByHand(t *testing.T) {
	t.Parallel()
	sh := newMachines(t)
	sh.setUpByHand()
	sh.must("start 1 2 3; await healthy 3; sed -i /application/d keys")
	sh.follow(toolingPage, []string{"Change keys or certificates", "Add a node by hand"}, nil)
	sh.must(`await 'HIGHWATER_API_KEY=$(cat application) highwater floor 2>&1 | grep unauthenticated'
		highwater node remove n4; await "logged n4 'was removed from the cluster'"; stop 4
		machine run n3 ip address add 10.0.0.5/24 dev eth0
		stop 2; rm -r n2/lib/highwater; start 2; await "logged n2 'with another data directory'"`)
	sh.follow(toolingPage, []string{"Replace a node by hand", "Change an address by hand"}, func(_, command string) string {
		if strings.HasPrefix(command, "ssh n2 sed") {
			sh.must("await healthy 3")
		}
		return command
	})
}
