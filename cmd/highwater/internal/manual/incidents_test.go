//go:build integration || slow

package manual

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit/testbin"
)

const (
	incidentsPage = "docs/incidents.md"
	upgradingPage = "docs/operate/upgrading.md"
	rollBackLevel = "Roll back across a feature level"
)

// pageOf returns the page that has the runbook with that heading.
func pageOf(heading string) string {
	switch heading {
	case rollBackLevel:
		return upgradingPage
	case "Join the other nodes", "Form a new cluster":
		return byHandPage
	}
	return incidentsPage
}

// Parts of the scripts in incidents. Each fault strikes a cluster that works, and leaves in TOKEN a lease from before.
const (
	smallTokens = "setting HIGHWATER_TOKEN_FLOOR=0\n"
	working     = "start 1 2 3; await healthy 3; use; start_application\n"
	lostQuorum  = "stop 1 2; rm -r n1/lib/highwater n2/lib/highwater\n"
	lostFiles   = `rm -r n?/lib/highwater/*
		await '[ $(highwater node list | grep -c "files have disappeared") = 3 ]'
		`
	// splitBrain makes n1 form a cluster alone and serve, while the others are down.
	splitBrain = `stop 1 2 3; rm -r n1/lib/highwater
		sed -i 's/,n2=.*//' n1/etc/highwater.env; start 1; served
		TOKEN=$(highwater acquire invoices/B-1042 --holder worker-B --ttl 1h)
		start 2 3
		await "grep 'split brain.*token-floor' n1/journal"
		FLOOR=$(grep -oE 'token-floor [0-9]+' n1/journal | tail -n 1 | tr -dc 0-9)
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
	// tokensIncrease checks that the lease from before the incident has ended, and that its token is not issued again.
	tokensIncrease = `NEXT=$(highwater acquire invoices/B-1042 --ttl 1h); [ "$NEXT" -gt "$TOKEN" ]` + "\n"
	recovered      = tokensIncrease + `VALUE=$(($(highwater next invoice-numbers) - $(cat start)))
		[ $VALUE -ge 0 -a $VALUE -lt 1000 ]
		`
	staysSmall = recovered + `[ "$(highwater acquire restored)" -lt 1000000 -a "$(highwater next order-ids)" -lt 1000000 ]`
	// leaseSurvives checks that the holder from before the incident can still renew.
	leaseSurvives = `await healthy 3; highwater renew invoices/B-1042 --token "$TOKEN"` + "\n"
)

// Paths through the page.
const (
	thenFinish      = " > Finish a recovery > Resume"
	thenJoin        = " > Join the other nodes"
	recoverQuorum   = "Recover from a lost quorum"
	rebuildBackup   = "Rebuild a lost cluster > With a backup"
	rebuildEmpty    = "Rebuild a lost cluster > Without a backup" + thenFinish
	rebuildByHand   = "Rebuild a lost cluster > Form a new cluster > Without a backup" + thenFinish
	restoredVolumes = "Volumes or machines were restored from snapshots" + thenFinish
	keepOldCluster  = "Split brain > Keep the old cluster" + thenFinish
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
	{"lost quorum and new machines", recoverQuorum, working + "new_machine 1 2", recovered},
	{"no backup and new machines", rebuildEmpty, working + "new_machine 2 3", recovered},
	{"rebuild", rebuildBackup, working + lostFiles, recovered},
	{"lost quorum" + byHand, recoverQuorum + thenJoin, working + lostQuorum, recovered},
	{"no backup" + byHand, rebuildByHand, working + lostFiles, recovered},
	{"missing backup", "A backup is missing", working, `curl -fsS --cacert "$HIGHWATER_TLS_CA" -H "Authorization: Bearer $HIGHWATER_API_KEY" \
		https://10.0.0.{1,2,3}:8400/metrics | grep '^highwater_last_backup_timestamp_seconds [1-9]'`},
	{"no backup", rebuildEmpty, smallTokens + working + lostFiles, staysSmall},
	{"restored and a sequence forgotten", restoredVolumes + " > A sequence is frozen",
		smallTokens + working + restoredAll + "FORGET=1", staysSmall},
	{"restored small tokens far above the marks", restoredVolumes,
		"setting HIGHWATER_TOKEN_FLOOR=500000\n" + working + restoredAll + "MARK=1", staysSmall},
	{"restored with one node not paused", restoredVolumes,
		smallTokens + working + restoredAll + `rm n1/usr/bin/highwater
		printf '#!/bin/sh\nHIGHWATER_PAUSED=false exec /run/highwater-linux-amd64 "$@"' > n1/usr/bin/highwater; chmod +x n1/usr/bin/highwater`,
		staysSmall},
	{"restored beside released nodes", restoredVolumes,
		smallTokens + "install_package highwater-old 2 3\n" + working + restoredAll, staysSmall},
	{"late node", "One node has diverged" + thenFinish,
		smallTokens + working + restoredMajority + "HIGHWATER_PAUSED=true start 1 2; await highwater floor --at-least 1; start 3",
		staysSmall},
	{"old cluster", keepOldCluster, working + splitBrain, recovered},
	{"new cluster", "Split brain > Keep the new cluster" + thenFinish, working + splitBrain +
		`unused_value() { echo $(($(highwater sequence list invoice | tr -dc 0-9) + 1)) | tee start; }`, recovered},
	{"states differ", "Nodes say that their states differ > One node has diverged" + thenFinish, statesDiffer, recovered},
	{"no majority", recoverQuorum, statesDiffer + `export HIGHWATER_LOG_STORE=bolt LAST
		LAST=$(highwater status | grep -oE 'last token (is )?[0-9]+' | tr -dc '0-9\n' | sort -n | tail -n 1)`,
		recovered + `[ "$LAST" -ge "$TOKEN" ]`},
	{"same level", "If no node reports a higher level",
		"install_package highwater-old 1 2 3\n" + working + `stop 3; install_package highwater-linux-amd64 3; start 3; await healthy 3`,
		leaseSurvives + `cmp "$RELEASED" /proc/$(cat n3/pid)/exe`},
	{"higher level", rollBackLevel, working, recovered + `cmp "$RELEASED" /proc/$(cat n1/pid)/exe`},
	{"certificate", "A certificate has expired",
		working + `sabotage certificate n2/etc/n2.crt cluster/certs/ca.{crt,key}
		await "highwater node list | grep 'n2:.*certificate expired'"`,
		leaseSurvives},
	{"stuck lease", "A lease is stuck", working,
		tokensIncrease + `[ "$(highwater fence floor file:invoices)" -gt "$TOKEN" ]`},
	{"high mark", "Tokens are below a resource's mark",
		working + "highwater fence raise file:invoices --to $((TOKEN + 100000))",
		`[ "$(highwater acquire invoices/B-1042)" -gt $((TOKEN + 100000)) ]`},
}

// readerFunctions look up what a reader copies from the application's data or from a command's output.
const readerFunctions = `
unused_value() { echo $(($(awk '$1 == "invoice-numbers" {print $2}' issued | sort -n | tail -n 1) + 100)) | tee start; }
diverged_token() { await "highwater node list | grep -oE 'its last token is [0-9]+'"; tail -n 1 awaited | tr -dc 0-9; }
backup_token() { highwater snapshot inspect rollback | sed -nE 's/^last token ([0-9]+).*/\1/p'; }
sequences() {
  echo --sequence receipts=$(($(awk '$1 == "receipts" {print $2}' issued | sort -n | tail -n 1) + 10))
  [ -n "$FORGET" ] || echo --sequence invoice-numbers=$(unused_value)
}
`

// asReader changes a command as a reader would, who copies numbers, confirms, and is slower than the application.
func asReader(heading, command string) string {
	if heading == "One node has diverged" && command == "highwater node list" {
		return "DIVERGED=$(diverged_token); " + command
	}
	for _, change := range [][2]string{
		{`^highwater health --cluster --wait 30s$`, `$0 || [ $$? = "$$DOWN" ]`},
		{`--token \d+`, "--token $$TOKEN"},
		{`--to \d+`, "--to $$((TOKEN + 1))"},
		{`--at-least \d+`, "--at-least $$DIVERGED"},
		{`(restore current --token-floor) \d+`, "$1 $$FLOOR"},
		{`(--other-cluster --token-floor) \d+`, "$1 $$(($$(backup_token) + 1))"},
		{`snapshot restore|finish-recovery`, "$0 --yes"},
		{`highwater recover`, "$0 $${LAST:+--token-floor $$((LAST + 1))}"},
		{`--sequence \S+`, "$$(sequences)"},
		{`(sequence start \S+) 20000`, `$1 $$(unused_value)`},
		{`^.*(snapshot restore|floor --at-least|sequence start|finish-recovery|highwater resume)`, "retried; $0"},
	} {
		command = regexp.MustCompile(change[0]).ReplaceAllString(command, change[1])
	}
	return command
}

// afterResuming matches the steps of a recovery that "Join the other nodes" replaces.
var afterResuming = regexp.MustCompile(`^(for n in 1 2;|highwater node list)`)

// needsInit matches the steps that a cluster set up by hand leaves out.
var needsInit = regexp.MustCompile(`^(highwater init|copy_files)`)

// resolve causes each incident in turn in one cluster, and follows the page while an application keeps retrying.
func resolve(t *testing.T, released string, incidents ...incident) {
	resolveAs(t, released, func(_ *shell, heading, command string) string { return asReader(heading, command) }, incidents...)
}

// resolveAs is resolve for a reader who changes the commands in other ways.
func resolveAs(t *testing.T, released string, reader func(sh *shell, heading, command string) string, incidents ...incident) {
	sh := newMachines(t, "RELEASED="+released)
	handMade := strings.HasSuffix(incidents[0].name, byHand)
	if handMade {
		sh.setUpByHand()
	} else {
		sh.setUpWithInit()
	}
	sh.must(`ln -s "$RELEASED" highwater.old; highwater fence install file:invoices` + readerFunctions)
	for _, incident := range incidents {
		t.Log("incident:", incident.name)
		sh.must(incident.cause + "\nhighwater fence raise file:invoices --to ${MARK:-$TOKEN}")
		for heading := range strings.SplitSeq(incident.headings, " > ") {
			sh.follow(pageOf(heading), []string{heading}, func(heading, command string) string {
				if strings.HasSuffix(incident.headings, heading+thenJoin) && afterResuming.MatchString(command) {
					return skipped
				}
				if handMade && needsInit.MatchString(command) {
					return skipped
				}
				return reader(sh, heading, command)
			})
		}
		sh.must("served\n" + incident.check + "\nTOKEN=$NEXT")
		sh.checkNothingRepeats()
	}
}

// The other incidents are in the slow tier.
func TestRunbookForRestoredVolumesRepeatsNothing(t *testing.T) {
	t.Parallel()
	resolve(t, testbin.Current(t), incident{"restored volumes", restoredVolumes, working + restoredAll, recovered})
}

func TestEveryIncidentWithCommandsIsRun(t *testing.T) {
	run := []string{"Incidents", "Roll the proxy back to v0.12.0"} // see proxy_slow_test.go
	for _, incident := range incidents {
		run = append(run, strings.Split(incident.headings, " > ")...)
	}
	for _, b := range slices.Concat(readBlocks(t, incidentsPage), readBlocks(t, upgradingPage)) {
		if !slices.Contains(run, b.Heading) {
			t.Errorf("no test causes the incident %q", b.Heading)
		}
	}
}
