//go:build integration || slow

package manual

import (
	"os"
	"os/exec"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

const (
	byHandPage  = "docs/operate/by-hand.md"
	changesPage = "docs/operate/changes.md"
)

// copyFunction returns the manual's definition of copy_files.
func copyFunction(t *testing.T) string { return readBlocks(t, changesPage)[0].commands[0] + "\n" }

// newMachines returns a shell with the functions of testdata/machines.sh, and three machines that have only the package.
func newMachines(t *testing.T, env ...string) *shell {
	testkit.Requires(t, "unshare", "ip", "setpriv", "dpkg")
	if out, err := exec.Command("unshare", "--net", "--mount", "true").CombinedOutput(); err != nil || os.Geteuid() != 0 {
		t.Skipf("requires root and namespaces, to run the nodes as another user: %v %s", err, out)
	}
	sh := newShell(t, []string{"unshare", "--net", "--mount"}, env...)
	sh.must(`. "$CHECKOUT/cmd/highwater/internal/manual/testdata/machines.sh"` + applicationFunctions)
	sh.must(copyFunction(t))
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(sh.run("tail -n 15 n?/journal"))
		}
	})
	return sh
}

// setUpWithInit gives the machines their files, and the shell the operator's settings. The nodes do not run yet.
func (s *shell) setUpWithInit() {
	s.must("init_cluster")
	s.follow(incidentsPage, []string{"Incidents"}, nil)
}

// setUpByHand is setUpWithInit for a reader of byHandPage. It also prepares n4 to join.
func (s *shell) setUpByHand() {
	block := func(word string) string { return testkit.BlockWith(s.t, byHandPage, "sh", word) }
	s.must("(" + block("cert init") + block("key new") + ")\ncat > settings <<END\n" + block("NODE_ID") + `END
		highwater key new --name application --right 'lease:*' --right 'sequence:*' --add-to keys > application
		new_machine 4; highwater cert node --id n4 --host 10.0.0.4
		for i in 1 2 3 4; do
		  cp certs/n$i.* certs/ca.crt keys n$i/etc
		  sed "/INITIAL_CLUSTER/!{s/n1/n$i/; s/10.0.0.1/10.0.0.$i/}" settings > n$i/etc/highwater.env
		  chown -R highwater n$i/etc
		done
		sed -i 's|INITIAL_CLUSTER.*|JOIN=https://10.0.0.1:8400,https://10.0.0.2:8400|' n4/etc/highwater.env
		setting HIGHWATER_RAFT_TIMEOUT=1s`)
	s.follow(byHandPage, []string{"Set up a cluster"}, nil)
}
