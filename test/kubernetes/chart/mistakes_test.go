//go:build kubernetes

package chart

import (
	"path/filepath"
	"testing"
)

func TestMistakesLoseNoData(t *testing.T) {
	c := install(t, options{})
	rebuild := recovery(t, "Rebuild from a backup")
	discard := rebuild + " --discard-data"
	backUp(t, c)
	const sequence = "/v1/sequences/newer-than-the-backup"
	must(t, c.call("PUT", sequence, `{"start":1000}`, nil))

	step(t, "DiscardingTheBackupsOwnCluster", func(t *testing.T) {
		c.withoutRestart(t, threePods, func() { c.refused(t, discard, "needs no recovery") })
	})
	step(t, "BackupInADataClaim", func(t *testing.T) {
		c.refused(t, edit(t, discard, "backups/", "data-highwater-0/"), "would be set aside")
	})
	step(t, "MisspelledClaim", func(t *testing.T) {
		c.refused(t, edit(t, discard, "backups/", "backup/"), "there is no claim backup")
	})
	step(t, "MembersWereScaledAway", func(t *testing.T) {
		c.sh(t, manual(t, "Uninstall", 1)[0]+"kubectl wait pods -l app.kubernetes.io/component=node --for=delete --timeout=5m")
		c.sh(t, "helm install highwater deploy/helm/highwater --set replicas=1")
		c.refused(t, recovery(t, "Recover from a lost quorum"), "a majority of the members has data", "nothing was changed")
		c.sh(t, edit(t, manual(t, "Scale", 2)[1], " --wait", ""))
		c.awaitVoters(t, 3)
		must(t, c.call("POST", sequence, "{}", nil))
	})
	step(t, "RetainedClaimHasNewerData", func(t *testing.T) {
		c.sh(t, "kubectl scale statefulset highwater --replicas=2; kubectl wait pod/highwater-2 --for=delete --timeout=5m")
		c.loseVolumes(t, "highwater-0", "highwater-1")
		c.refused(t, rebuild, "highwater-2 has data, which may be newer")
		c.sh(t, discard)
		if kept, _ := filepath.Glob(c.volume(t, "data-highwater-2") + "/lost+found/highwater-*/stable.db"); len(kept) != 1 {
			t.Fatalf("the data that was set aside is %q, want one copy", kept)
		}
	})
	step(t, "ReleaseWasInstalledByMistake", func(t *testing.T) {
		c.sh(t, manual(t, "Uninstall", 1)[0]+"kubectl delete pvc data-highwater-{0,1,2}; kubectl wait configmap/highwater-formed --for=delete\n"+helmInstall)
		c.awaitVoters(t, 3)
		c.withoutRestart(t, threePods, func() { c.refused(t, discard, "installed by mistake") })
		c.sh(t, edit(t, manual(t, "Rebuild into a release that was installed by mistake", 1)[0], "mistake.backup", "~/mistake.backup"))
		c.sh(t, edit(t, recovery(t, "Rebuild in a new namespace"), "./FILE", "backups/highwater-daily"))
		c.awaitVoters(t, 3)
	})
}
