package manual

import (
	"slices"
	"strings"
	"testing"
)

const (
	incidentsPage = "docs/incidents.md"
	recoveryPage  = "docs/operate/recovery.md"
	upgradingPage = "docs/operate/upgrading.md"
	toolingPage   = "docs/operate/own-tooling.md"
)

// pageOf returns the page that has the runbook with that heading.
func pageOf(heading string) string {
	switch heading {
	case "Volumes or machines were restored from snapshots", "Split brain", "Keep the old cluster", "Keep the new cluster",
		"Nodes say that their states differ", "One node has diverged", "Finish a recovery", "Resume":
		return recoveryPage
	case "If no node reports a higher level":
		return upgradingPage
	case "Update and copy", "Save a node's memory", stopNodes, "Prepare new machines", "Recover a survivor", "Restore a backup",
		"Start from nothing", "Name the old cluster", "Finish and resume", startOthers, "Join the other nodes", "Form a new cluster":
		return toolingPage
	}
	return incidentsPage
}

// Parts of the scripts in incidents. Each fault strikes a cluster that works, and leaves in TOKEN a lease from before.
const (
	smallTokens = "setting HIGHWATER_TOKEN_FLOOR=0\n"
	working     = "start 1 2 3; await healthy 3; adopt; use; start_application\n"
	lostQuorum  = "stop 1 2; rm -r n1/lib/highwater n2/lib/highwater\n"
	// emptyDisks restarts the nodes, as a cloud does after it has stopped their machines.
	emptyDisks    = `stop 1 2 3; rm -r n?/lib/highwater/*; start 1 2 3; await "logged n1 'forbids forming'"` + "\n"
	movedMachines = "machine destroy n1 n2; machine boot n1=7 n2=8\n"
	lostFiles     = `rm -r n?/lib/highwater/*
		await '[ $(highwater node list | grep -c "files have disappeared") = 3 ]'
		`
	// splitBrain makes n1 form a cluster alone and serve, while the others are down.
	splitBrain = `stop 1 2 3; rm -r n1/lib/highwater
		sed -i 's/,n2=.*//; /HIGHWATER_FORMED/d' n1/etc/highwater.env; start 1; served
		TOKEN=$(highwater acquire invoices/B-1042 --holder worker-B --ttl 1h)
		start 2 3
		await "logged n1 'split brain.*token-floor'"
		FLOOR=$(journal n1 | grep -oE 'token-floor [0-9]+' | tail -n 1 | tr -dc 0-9)
		await highwater health --endpoints https://10.0.0.2:8400
		`
	// restoredMajority stops all nodes, and takes n1 and n2 back to before the lease.
	restoredMajority = `highwater release invoices/B-1042 --token $TOKEN; highwater acquire restored --ttl 1h
		stop 1 2 3; for n in 1 2 3; do cp -a n$n/lib/highwater n$n/copy; done; start 1 2 3; await healthy 3
		TOKEN=$(highwater acquire invoices/B-1042 --ttl 1h); served
		stop 1 2 3; for n in 1 2; do rm -r n$n/lib/highwater; mv n$n/copy n$n/lib/highwater; done
		`
	restoredAll  = restoredMajority + "rm -r n3/lib/highwater; mv n3/copy n3/lib/highwater\n"
	statesDiffer = "setting HIGHWATER_LOG_STORE=bolt\n" + working +
		`await "grep worker-A n3/lib/highwater/log.db"; stop 3 2; sabotage log n3/lib/highwater/log.db worker-A worker-Z; start 3
		await "highwater node list | grep 'state differs'"
		`
	// tokensIncrease checks that the lease from before the incident has ended or is restored, and that its token is not
	// issued again.
	tokensIncrease = `[ -z "$(highwater get invoices/B-1042 --json 2> /dev/null | grep -v '"restored":true' || true)" ]
		for r in invoices/B-1042 restored; do highwater revoke $r > /dev/null 2>&1 || true; done
		NEXT=$(highwater acquire invoices/B-1042 --ttl 1h); [ "$NEXT" -gt "$TOKEN" ]` + "\n"
	recovered = tokensIncrease + `VALUE=$(($(highwater next invoice-numbers) - $(cat start)))
		[ $VALUE -ge 0 -a $VALUE -lt 1000 ]
		`
	// named checks that every node runs with the setting that highwater recover has printed.
	named = `for n in n1 n2 n3; do machine run $n grep -qzx "$REPLACES" /proc/$(pid_of $n)/environ; done
		` + recovered
	staysSmall = recovered + `[ "$(highwater acquire restored)" -lt 1000000 -a "$(highwater next order-ids)" -lt 1000000 ]`
	// leaseSurvives checks that the holder from before the incident can still renew.
	leaseSurvives = `await healthy 3; highwater renew invoices/B-1042 --token "$TOKEN"` + "\n"
)

// Paths through the page.
const (
	thenFinish       = " > Finish a recovery > Resume"
	recoverQuorum    = "Recover from a lost quorum"
	withBackup       = "With a backup"
	withoutBackup    = "Without a backup"
	stopNodes        = "Stop the nodes"
	startOthers      = "Start the other nodes"
	thenStart        = " > " + startOthers
	thenJoin         = " > Join the other nodes"
	thenResume       = " > Name the old cluster > Finish and resume"
	survivorSteps    = stopNodes + " > Recover a survivor" + thenResume
	backupSteps      = "Save a node's memory > " + stopNodes + " > Restore a backup" + thenResume
	emptySteps       = stopNodes + " > Start from nothing" + thenFinish
	emptyStepsByHand = stopNodes + " > Form a new cluster > Start from nothing" + thenFinish
	restoredVolumes  = "Volumes or machines were restored from snapshots" + thenFinish
	keepOldCluster   = "Split brain > Keep the old cluster" + thenFinish
)

// byHand ends the name of an incident whose cluster was set up without highwater init.
const byHand = " in a cluster set up by hand"

// incident says how to cause an incident, which sections resolve it, and what must be true afterwards.
type incident struct{ name, headings, cause, check string }

var incidents = []incident{
	{"no leader", "No leader", working + "stop 2 3", leaseSurvives},
	{"no leader, and one node stays down", "No leader", working + "stop 1 2 3; DOWN=1",
		`highwater renew invoices/B-1042 --token "$TOKEN"`},
	{"lost quorum", recoverQuorum, working + lostQuorum, recovered + `[ "$(highwater next order-ids)" -gt "$TOKEN" ]`},
	{"lost quorum and new addresses", recoverQuorum,
		working + movedMachines + "APPLY_WITH='n1=10.0.0.7 n2=10.0.0.8 --package highwater-linux-amd64.deb'",
		". cluster/operator.env; healthy 3\n" + recovered},
	{"lost files", recoverQuorum, working + lostFiles, recovered},
	{"backup and new machines", withBackup,
		working + "highwater snapshot save backup; served; bare_machine 1 2 3; APPLY_WITH='--package highwater-linux-amd64.deb'", recovered},
	{"no backup", withoutBackup, working + emptyDisks, recovered},
	{"no backup and small tokens", withoutBackup, smallTokens + working + emptyDisks, staysSmall},
	{"steps after a lost quorum", survivorSteps + thenStart, working + lostQuorum, named},
	{"steps with new addresses", stopNodes + " > Prepare new machines > Recover a survivor" + thenResume + thenStart,
		working + movedMachines, recovered},
	{"steps with a backup", backupSteps + thenStart, working + lostFiles, named},
	{"steps without a backup", stopNodes + " > Update and copy > Start from nothing" + thenFinish, working + "new_machine 2 3", recovered},
	{"lost quorum" + byHand, survivorSteps + thenJoin, working + lostQuorum, named},
	{"no backup" + byHand, emptyStepsByHand, working + lostFiles, recovered},
	{"missing backup", "A backup is missing", working, `curl -fsS --cacert "$HIGHWATER_TLS_CA" -H "Authorization: Bearer $HIGHWATER_API_KEY" \
		https://10.0.0.{1,2,3}:8400/metrics | grep '^highwater_last_backup_timestamp_seconds [1-9]'`},
	{"steps with small tokens", emptySteps, smallTokens + working + lostFiles, staysSmall},
	{"restored volumes", restoredVolumes, working + restoredAll, recovered},
	{"restored and a sequence forgotten", restoredVolumes + " > A sequence is frozen",
		smallTokens + working + restoredAll + "FORGET=1", staysSmall},
	{"restored small tokens far above the marks", restoredVolumes,
		"setting HIGHWATER_TOKEN_FLOOR=500000\n" + working + restoredAll + "MARK=1", staysSmall},
	{"restored with one node not paused", restoredVolumes,
		smallTokens + working + restoredAll + `mv n1/usr/bin/highwater{,.real}
		printf '#!/bin/sh\nHIGHWATER_PAUSED=false exec /usr/bin/highwater.real "$@"' > n1/usr/bin/highwater; chmod +x n1/usr/bin/highwater`,
		staysSmall},
	{"restored from before an upgrade", restoredVolumes,
		smallTokens + "install_package highwater-old 2 3\n" + working + restoredAll + "install_package highwater-linux-amd64 2 3", staysSmall},
	{"late node", "One node has diverged" + thenFinish,
		smallTokens + working + restoredMajority + `for n in 1 2; do printf '\nHIGHWATER_PAUSED=true' >> n$n/etc/highwater.env; done
		start 1 2; await highwater floor --at-least 1; start 3`,
		staysSmall},
	{"old cluster", keepOldCluster, working + splitBrain, recovered},
	{"new cluster", "Split brain > Keep the new cluster" + thenFinish, working + splitBrain +
		`unused_value() { echo $(($(highwater sequence list invoice | tr -dc 0-9) + 1)) | tee start; }`, recovered},
	{"states differ", "Nodes say that their states differ > One node has diverged" + thenFinish, statesDiffer, recovered},
	{"no majority", survivorSteps + thenStart, statesDiffer + `RECOVER_WITH='--log-store bolt'
		LAST=$(highwater status | grep -oE 'last token (is )?[0-9]+' | tr -dc '0-9\n' | sort -n | tail -n 1)`,
		recovered + `[ "$LAST" -ge "$TOKEN" ]`},
	{"same level", "If no node reports a higher level",
		"install_package highwater-old 1 2 3\n" + working + `stop 3; install_package highwater-linux-amd64 3; start 3; await healthy 3`,
		leaseSurvives + `runs_binary n3 "$RELEASED"`},
	{"certificate", "A certificate has expired",
		working + `expire n2
		await "highwater node list | grep 'n2:.*certificate expired'"`,
		leaseSurvives},
	{"all certificates", "A certificate has expired",
		working + `for n in n1 n2 n3; do expire $n; done
		for n in 1 2 3; do await "! highwater health --endpoints https://10.0.0.$n:8400"; done`,
		leaseSurvives},
	{"stuck lease", "A lease is stuck", working,
		tokensIncrease + `[ "$(highwater fence floor file:invoices)" -gt "$TOKEN" ]`},
	{"high mark", "Tokens are below a resource's mark",
		working + "highwater fence raise file:invoices --to $((TOKEN + 100000))",
		`[ "$(highwater acquire invoices/B-1042)" -gt $((TOKEN + 100000)) ]`},
}

func TestEveryIncidentWithCommandsIsRun(t *testing.T) {
	run := []string{"Before you run a command", "Nodes"} // life_slow_test.go runs the second
	for _, incident := range incidents {
		run = append(run, strings.Split(incident.headings, " > ")...)
	}
	for _, b := range slices.Concat(readBlocks(t, incidentsPage), readBlocks(t, recoveryPage), readBlocks(t, upgradingPage)) {
		if !slices.Contains(run, b.Heading) {
			t.Errorf("no test causes the incident %q", b.Heading)
		}
	}
}
