//go:build slow

package manual

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit/testbin"
)

func TestRunbookIncidentsAreResolved(t *testing.T) {
	t.Parallel()
	released := testbin.ReleasedAt(t, testbin.Releases[len(testbin.Releases)-1])
	for _, incident := range incidents {
		t.Run(incident.name, func(t *testing.T) {
			t.Parallel()
			resolve(t, released, incident)
		})
	}
}

// Each runbook finds the settings and directories that the earlier ones have left.
func TestRunbooksWorkOneAfterAnother(t *testing.T) {
	t.Parallel()
	released := testbin.ReleasedAt(t, testbin.Releases[len(testbin.Releases)-1])
	const settled = "await healthy 3\n"
	quorum := incident{"lost quorum", recoverQuorum, settled + lostQuorum, recovered}
	restored := incident{"restored volumes", restoredVolumes, settled + restoredAll, recovered}
	backup := incident{"rebuild", rebuildBackup, settled + lostFiles, recovered}
	empty := incident{"no backup", rebuildEmpty, settled + lostFiles, recovered}
	split := incident{"old cluster", keepOldCluster, settled + splitBrain, recovered}
	rollback := incident{"higher level", rollBackLevel, settled, recovered}
	for name, series := range map[string][]incident{
		"rebuilds": {backup, backup, backup, empty, restored, split},
		"quorums":  {quorum, restored, quorum, rollback},
		"by hand": {
			{"rebuild" + byHand, rebuildBackup + thenJoin, backup.cause, recovered},
			{"lost quorum", recoverQuorum + thenJoin, quorum.cause, recovered},
			{"no backup", rebuildByHand, empty.cause, recovered},
			split,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			series[0].cause = working + series[0].cause
			resolve(t, released, series...)
		})
	}
}

// One restored node of this version is enough to keep out a late one, whichever of the two restored nodes is elected.
func TestRunbookRestoreBesideAReleasedNodeKeepsItsLeases(t *testing.T) {
	t.Parallel()
	released := testbin.ReleasedAt(t, "3a977b4") // the last release that does not protect restored volumes
	for _, old := range []string{"n2", "n3"} {
		t.Run(old, func(t *testing.T) {
			t.Parallel()
			sh := newMachines(t, "RELEASED="+released)
			sh.setUpWithInit()
			sh.must("install_package highwater-old " + old[1:] + "\n" + working + restoredMajority + `start 1 2; await healthy 2
				AFTER=$(highwater acquire invoices/B-1042 --ttl 1h); start 3
				await "grep 'logs contradict\|has diverged\|contradicts committed' n?/journal"
				stop 1 2; start 1 2
				await highwater renew invoices/B-1042 --token "$AFTER" && [ "$AFTER" -gt "$TOKEN" ]`)
		})
	}
}

// The tests in life_slow_test.go follow the other sections of Membership.
func TestRunbookOperationsWorkAsPrinted(t *testing.T) {
	t.Parallel()
	sh := newMachines(t)
	sh.setUpWithInit()
	sh.must("start 1 2 3")
	sh.follow(membershipPage, []string{"Check health", "Transfer leadership", "Upgrade or restart"}, nil)
	sh.must(`stop 2; rm -r n2/lib/highwater; start 2; await "grep 'waiting to join the cluster' n2/journal"`)
	sh.must("await highwater node remove n2; await healthy 3; stop 2; await healthy 2")
	sh.follow(membershipPage, []string{"Replace a node"}, nil)
	sh.must("cmp cluster/n2/highwater.env n2/etc/highwater.env; await healthy 3; use; start_application")
	sh.follow("docs/operate/backups.md", nil, nil)
	sh.must("served")
	sh.checkNothingRepeats()
}

func TestRunbookOperationsWorkInAClusterSetUpByHand(t *testing.T) {
	t.Parallel()
	sh := newMachines(t)
	sh.setUpByHand()
	sh.must("start 1 2 3; await healthy 3; sed -i /application/d keys")
	sh.follow(byHandPage, []string{"Change keys or certificates", "Add a node"}, nil)
	sh.must(`await 'HIGHWATER_API_KEY=$(cat application) highwater floor 2>&1 | grep unauthenticated'
		highwater node remove n4; await "grep 'was removed from the cluster' n4/journal"
		stop 2; rm -r n2/lib/highwater; start 2; await "grep 'with another data directory' n2/journal"`)
	sh.follow(byHandPage, []string{"Replace a node", "Change an address"}, func(_, command string) string {
		if strings.HasPrefix(command, "ssh n2 sed") {
			sh.must("await healthy 3")
		}
		return command
	})
}
