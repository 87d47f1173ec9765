//go:build slow

package manual

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

func TestTheREADMEsTwoCommandsStartACluster(t *testing.T) {
	t.Parallel()
	sh := newOperator(t)
	sh.must("bare_machine 1; mkdir dist; mv highwater-linux-amd64.deb dist")
	sh.must(confirmed(strings.ReplaceAll(testkit.BlockWith(t, "README.md", "sh", "highwater apply"), "~/highwater-", "")))
	sh.must(". cluster/operator.env; highwater health --cluster; highwater lock report -- true")
}

func TestOneMachineStartsIsRecoveredAndGrowsAsPrinted(t *testing.T) {
	t.Parallel()
	const page = "docs/operate/first-cluster.md"
	l := life{shell: newOperator(t)}
	l.must(lifeFunctions + "bare_machine 1")
	l.follow(page, []string{"On one machine"}, nil)

	// A holder with the default TTL would depend on this machine's speed, so the holder of lifeFunctions has a longer TTL.
	l.must(`highwater key new --name application --right 'lease:*' --add-to cluster/keys > application
		highwater apply --dir cluster --yes; publish; hold; before=$(pid_of n1)`)
	l.change(changesPage, "Apply a change")
	l.must(`[ "$(pid_of n1)" != "$before" ]; sed -i /REMOVE_DEAD_AFTER/d cluster/n1/highwater.env
		echo HIGHWATER_RAFT_TIMEOUT=1s >> cluster/n1/highwater.env; highwater apply --dir cluster --yes
		await highwater renew life --token $HELD; kill -0 $HOLDER`)

	// The backup is older than the sequence, the holder's token and the guard's mark.
	l.must(`use; highwater next invoice-numbers; highwater fence install file:invoices; highwater fence raise file:invoices --to $TOKEN
		bare_machine 1; STATUS=0; wait $HOLDER || STATUS=$?; [ $STATUS = 76 ]`)
	l.follow(page, []string{"If the disk is lost"}, nil)
	l.must(`[ $(highwater next invoice-numbers) = 20000 ]; hold; [ $HELD -gt $TOKEN ]; bare_machine 2 3`)

	l.follow(page, []string{"Grow to three machines"}, nil)
	l.must(`await healthy 3; kill -0 $HOLDER; [ "$(token_of_life)" = "$HELD" ]
		kill $HOLDER; wait $HOLDER || true
		machine halt n1; await highwater lock report -- true`)
}

func TestThreeMachinesStartAsPrintedAndRotateTheirAuditLogs(t *testing.T) {
	t.Parallel()
	sh := newOperator(t)
	sh.must("bare_machine 1 2 3")
	sh.follow("docs/operate/first-cluster.md", []string{"On three machines"}, nil)
	sh.must(`logs=n1/log/highwater
		echo own | tee $logs/audit $logs/audit.log
		for day in {1..16}; do
		  await "(cd /; highwater next day$day --endpoints https://10.0.0.1:8400) && grep day$day $logs/init-audit.jsonl"
		  ssh n1 logrotate --force /etc/logrotate.d/highwater
		done
		[ $(ls $logs/init-audit.* | wc -l) = 14 ]
		[ $(ls $logs/audit* | wc -l) = 2 ]
		grep own $logs/audit`)
}

// Debian's /etc/hosts gives a machine's own name the address 127.0.1.1.
func TestInitWorksWithIPv6AndANameThatItsMachineResolvesToLoopback(t *testing.T) {
	t.Parallel()
	newOperator(t).must(`echo 10.0.0.3 n3 >> /etc/hosts; new_machine 1 2 3
		highwater init --dir "the team's files" n1=10.0.0.1 n2=fd00::2 n3=n3:8410 > printed
		grep -E '^ *(scp|ssh) ' printed > commands; bash -e commands
		. "the team's files/operator.env"
		highwater health --cluster --wait 1m
		await highwater leader transfer --to n3
		for url in ${HIGHWATER_ENDPOINTS//,/ }; do highwater next s --endpoints "$url"; done

		stop 3; rm -r n3/lib/highwater; start 3
		await highwater node remove n3
		highwater health --wait 1m --endpoints https://n3:8410`)
}
