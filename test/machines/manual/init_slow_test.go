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
	sh.must("bare_machine 1 2 3; mkdir dist; mv highwater-linux-amd64.deb dist")
	sh.must(confirmed(strings.ReplaceAll(testkit.BlockWith(t, "README.md", "sh", "highwater apply"), "~/highwater-", "")))
	sh.must(". cluster/operator.env; highwater health --cluster; highwater lock report -- true")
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
