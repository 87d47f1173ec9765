//go:build slow

package manual

import "testing"

func TestThreeMachinesAndAFourthStartAsPrinted(t *testing.T) {
	t.Parallel()
	sh := newMachines(t)
	sh.must("rm n?/etc/*")
	sh.follow("docs/operate/first-cluster.md", []string{"On three machines", "Add a node"}, nil)
	sh.must(`await healthy 4
		(cd /; highwater acquire a)
		for n in 1 4; do
		  curl -fsS --noproxy '*' --cacert "$HIGHWATER_TLS_CA" --resolve highwater.example:8400:10.0.0.$n https://highwater.example:8400/livez
		done`)
}

// Debian's /etc/hosts gives a machine's own name the address 127.0.1.1. Here, n3 has such a file in its own mount
// namespace. It has its own port, because all the machines share one network stack.
func TestInitWorksWithIPv6AndANameThatItsMachineResolvesToLoopback(t *testing.T) {
	t.Parallel()
	sh := newMachines(t, "NO_PROXY=*", "no_proxy=*")
	sh.must(`ip addr add fd00::2/128 dev lo nodad
		highwater init --dir "the team's files" n1=10.0.0.1 n2=fd00::2 n3=node3.example:8410
		echo 10.0.0.3 node3.example | tee n1/hosts n2/hosts
		echo 127.0.1.1 node3.example > n3/hosts
		on() { unshare --mount sh -c 'mount --bind $0/hosts /etc/hosts && exec "$@"' "$@"; }
		for n in n1 n2 n3; do scp "the team's files"/$n/* $n:; on $n ssh $n systemctl start highwater; done
		. "the team's files/operator.env"
		on n1 highwater health --cluster --wait 1m
		await on n1 highwater leader transfer --to n3
		for url in ${HIGHWATER_ENDPOINTS//,/ }; do on n1 highwater next s --endpoints "$url"; done

		stop 3; rm -r n3/data; on n3 ssh n3 systemctl start highwater
		await on n1 highwater node remove n3
		on n1 highwater health --wait 1m --endpoints https://node3.example:8410`)
}
