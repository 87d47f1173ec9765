//go:build slow

package manual

import (
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/test/machines/internal/machinetest"
)

const (
	changesPage    = "docs/operate/changes.md"
	membershipPage = "docs/operate/membership.md"
	securityPage   = "docs/operate/security.md"
)

// newOperator returns a shell on the operator's machine, with the functions of testdata/machines.sh, and this checkout's
// package in highwater-linux-amd64.deb. No other machine runs yet.
func newOperator(t *testing.T, env ...string) *shell {
	network := machinetest.New(t)
	cmd := network.Command("bash", "-c", shellLoop)
	cmd.Dir = network.Dir
	sh := startShell(t, cmd, env...)
	sh.must(`. "$CHECKOUT/test/machines/manual/testdata/machines.sh"` + applicationFunctions)
	sh.must("ln -s '" + machinetest.Package(t) + "' highwater-linux-amd64.deb")
	return sh
}

// newMachines is newOperator with three machines that have only the package.
func newMachines(t *testing.T, env ...string) *shell {
	sh := newOperator(t, env...)
	sh.must("new_machine 1 2 3")
	return sh
}

// addRelease gives the operator a release's package in highwater-old.deb, and its binary in $RELEASED.
func (s *shell) addRelease(commit string) {
	s.must("ln -sf '" + machinetest.ReleasedPackage(s.t, commit) + "' highwater-old.deb; RELEASED=" + testbin.ReleasedAt(s.t, commit))
}

// defineCopy runs the definition of copy_files under a heading of toolingPage.
func (s *shell) defineCopy(heading string) {
	for _, b := range readBlocks(s.t, toolingPage) {
		if b.Heading == heading {
			s.must(b.commands[0])
			return
		}
	}
	s.t.Fatalf("%s has no block under %q", toolingPage, heading)
}

// setUpWithInit gives the machines their files, and the shell the operator's settings. The nodes do not run yet.
func (s *shell) setUpWithInit() {
	s.must("init_cluster")
	s.follow(incidentsPage, []string{"Before you run a command"}, nil)
}

// setUpByHand is setUpWithInit for a reader who writes the files. It also prepares n4 to join.
func (s *shell) setUpByHand() {
	block := func(word string) string { return testkit.BlockWith(s.t, toolingPage, "sh", word) }
	s.must("(" + block("cert init") + block("key new") + ")\ncat > settings <<END\n" + block("NODE_ID") + `END
		highwater key new --name application --right 'lease:*' --right 'sequence:*' --add-to keys > application
		new_machine 4; highwater cert node --id n4 --host 10.0.0.4
		for i in 1 2 3 4; do
		  sed "/INITIAL_CLUSTER/!{s/n1/n$i/; s/10.0.0.1/10.0.0.$i/}" settings > highwater.env
		  give_files $i certs/n$i.* certs/ca.crt keys highwater.env
		done
		sed -i 's|INITIAL_CLUSTER.*|JOIN=https://10.0.0.1:8400,https://10.0.0.2:8400|' n4/etc/highwater.env
		setting HIGHWATER_RAFT_TIMEOUT=1s`)
	s.follow(toolingPage, []string{"Set up a cluster"}, nil)
}
