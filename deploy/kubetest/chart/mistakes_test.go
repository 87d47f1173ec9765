//go:build kubernetes

package chart

import (
	"regexp"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

func TestMistakesLoseNoData(t *testing.T) {
	c := install(t, options{})
	rebuild := manual(t, "Rebuild from a backup", 2)
	backUp(t, c)
	const sequence = "/v1/sequences/newer-than-the-backup"
	must(t, c.call("PUT", sequence, `{"start":1000}`, nil))

	step(t, "DiscardingTheBackupsOwnCluster", func(t *testing.T) {
		c.withoutRestart(t, threePods, func() { c.refused(t, rebuild[1], "a backup of the running cluster") })
	})
	step(t, "BackupInADataClaim", func(t *testing.T) {
		c.refused(t, edit(t, rebuild[1], "backups/", "data-highwater-0/"), "would be deleted")
	})
	step(t, "MisspelledClaim", func(t *testing.T) {
		c.refused(t, edit(t, rebuild[1], "backups/", "backup/"), "NotFound")
	})
	step(t, "MembersWereScaledAway", func(t *testing.T) {
		c.sh(t, manual(t, "Uninstall", 1)[0]+"kubectl wait pods -l app.kubernetes.io/component=node --for=delete --timeout=5m")
		c.sh(t, "helm install highwater deploy/helm/highwater --set replicas=1 --no-hooks")
		c.refused(t, edit(t, manual(t, "Recover from a lost quorum", 1)[0], "--yes", "--yes --survivor highwater-0"),
			"highwater-1 is still a member")
		c.sh(t, edit(t, manual(t, "Scale", 2)[1], " --wait", ""))
		c.awaitVoters(t, 3)
		must(t, c.call("POST", sequence, "{}", nil))
	})
	step(t, "RepeatedRebuildCanBeUndone", func(t *testing.T) {
		c.sh(t, "kubectl scale statefulset highwater --replicas=2; kubectl wait pod/highwater-2 --for=delete --timeout=5m")
		c.loseVolumes(t, "highwater-0", "highwater-1")
		c.refused(t, rebuild[0], "data-highwater-2 can be newer than the backup")
		c.sh(t, printedCommands(t, c.sh(t, rebuild[1])))
		testkit.Within(t, patience, "the sequence to start", func() error { return c.call("PUT", sequence, `{"start":2000}`, nil) })

		saved := regexp.MustCompile(`backups/(highwater-before-rebuild-\w+)`).FindStringSubmatch(c.sh(t, rebuild[1]))
		if saved == nil {
			t.Fatal("the discarded cluster was not saved")
		}
		contents := c.sh(t, "highwater snapshot inspect "+c.volume(t, "backups")+"/"+saved[1])
		if !strings.Contains(contents, "newer-than-the-backup") {
			t.Fatal("the saved backup lacks the sequence")
		}
	})
}
