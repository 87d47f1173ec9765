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
			sh.follow(incidentsPage, []string{"Incidents"}, nil)
			sh.must(`ln -sf "$RELEASED" ` + old + "/highwater\n" + working + restoredMajority + `start 1 2; await healthy 2
				AFTER=$(highwater acquire invoices/B-1042 --ttl 1h); start 3
				await "grep 'logs contradict\|has diverged\|contradicts committed' n?/journal"
				stop 1 2; start 1 2
				await highwater renew invoices/B-1042 --token "$AFTER" && [ "$AFTER" -gt "$TOKEN" ]`)
		})
	}
}

func TestRunbookOperationsWorkAsPrinted(t *testing.T) {
	t.Parallel()
	sh := newMachines(t)
	sh.must("start 1 2 3")
	steps := []struct{ heading, command, before string }{
		{"Transfer leadership", "highwater leader", "await healthy 3"},
		{"Remove a node", "ssh n4", `await "grep 'was removed from the cluster' n4/journal"`},
		{"Replace a node", "highwater node remove",
			`stop 2; rm -r n2/data; start 2; await "grep 'with another data directory' n2/journal"`},
		{"Replace a node", "ssh n2 sed", "await healthy 3"},
		{"Back up", "highwater snapshot save", "use; start_application"},
	}
	prepare := func(heading, command string) string {
		if len(steps) > 0 && heading == steps[0].heading && strings.HasPrefix(command, steps[0].command) {
			sh.must(steps[0].before)
			steps = steps[1:]
		}
		return command
	}
	sh.follow("docs/operate/membership.md", nil, prepare)
	sh.follow("docs/operate/backups.md", nil, prepare)
	sh.must("served")
	sh.checkNothingRepeats()
	if len(steps) > 0 {
		t.Errorf("%q has no command %q", steps[0].heading, steps[0].command)
	}
}
