//go:build slow

package manual

import (
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

func TestThreeMachinesStartAsPrintedAndRotateTheirAuditLogs(t *testing.T) {
	t.Parallel()
	testkit.Requires(t, "logrotate")
	sh := newMachines(t)
	sh.follow("docs/operate/first-cluster.md", []string{"On three machines"}, nil)
	sh.must(`install -m 644 "$CHECKOUT/deploy/deb/logrotate" n1/rule
		logs=n1/log/highwater
		echo own | tee $logs/audit $logs/audit.log
		for day in {1..16}; do
		  await "(cd /; highwater next day$day --endpoints https://10.0.0.1:8400) && grep day$day $logs/init-audit.jsonl"
		  ssh n1 logrotate --force --state state rule
		done
		[ $(ls $logs/init-audit.* | wc -l) = 14 ]
		[ $(ls $logs/audit* | wc -l) = 2 ]
		grep own $logs/audit`)
}

// Debian's /etc/hosts gives a machine's own name the address 127.0.1.1. Here, n3 has such a file in its own mount
// namespace. It has its own port, because all the machines share one network stack.
func TestInitWorksWithIPv6AndANameThatItsMachineResolvesToLoopback(t *testing.T) {
	t.Parallel()
	sh := newMachines(t)
	sh.must(`ip addr add fd00::2/128 dev lo nodad
		highwater init --dir "the team's files" n1=10.0.0.1 n2=fd00::2 n3=node3.example:8410
		echo 10.0.0.3 node3.example | tee n1/hosts n2/hosts
		echo 127.0.1.1 node3.example > n3/hosts
		on() { unshare --mount sh -c 'mount --bind $0/hosts /etc/hosts && exec "$@"' "$@"; }
		for n in n1 n2 n3; do scp "the team's files"/$n/* $n:/etc/highwater; chown -R highwater $n/etc; on $n ssh $n systemctl start highwater; done
		. "the team's files/operator.env"
		on n1 highwater health --cluster --wait 1m
		await on n1 highwater leader transfer --to n3
		for url in ${HIGHWATER_ENDPOINTS//,/ }; do on n1 highwater next s --endpoints "$url"; done

		stop 3; rm -r n3/lib/highwater; on n3 ssh n3 systemctl start highwater
		await on n1 highwater node remove n3
		on n1 highwater health --wait 1m --endpoints https://node3.example:8410`)
}
