//go:build slow && linux

package apply

import (
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/highwater/highwater/fsm"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/internal/version"
	"github.com/highwater/highwater/test/machines/internal/machinetest"
)

// firstInit is v0.9.0, the first release with highwater init.
const firstInit = "5a944da"

// upgraded returns the members that run this checkout's version.
func (c *cluster) upgraded() []string {
	return c.members(func(n wire.Node) bool { return strings.Contains(n.Version, version.Number) })
}

// startByHand starts the nodes with the directory's files, which highwater apply has yet to adopt.
func (c *cluster) startByHand() {
	c.sh(`for n in n1 n2 n3; do
		cp cluster/keys cluster/$n; scp -p cluster/$n/* $n:/etc/highwater
		ssh $n 'chown -R highwater /etc/highwater && systemctl enable --now highwater'
	done
	highwater health --cluster --wait 2m`)
}

func TestApplyAdoptsTheFirstDirectoryAndItsMachines(t *testing.T) {
	c := newCluster(t)
	c.Boot(three...)
	c.Install(machinetest.ReleasedPackage(t, testbin.Latest()), three...)
	machinetest.AddStoredDirectory(t, c.Dir, firstInit)
	c.set("RAFT_TIMEOUT=2s")
	holder, leaked := c.newKey("cluster", "holder"), c.newKey("cluster", "leaked")
	c.startByHand()
	c.hold(holder)
	c.neverTwoDown()

	// The directory would revive a key that was revoked on one machine.
	c.RunOn("n2", "sed -i /leaked/d /etc/highwater/keys")
	c.changesNothing(undone)
	c.revoke("leaked")
	before := c.starts(three...)
	c.apply(done)
	c.want("the nodes that accept the revoked key", c.accepting(leaked, three...))
	c.want("the restarted nodes", c.restartedSince(before))

	c.apply(done, "--package", c.deb)
	c.want("the upgraded nodes", c.upgraded(), three...)
	c.changesNothing(done, "--package", c.deb)
}

// scriptedPackage has a shell script in place of the binary.
func scriptedPackage(t *testing.T, text string) string {
	script := filepath.Join(t.TempDir(), "highwater")
	install := exec.Command("install", "/dev/stdin", script)
	install.Stdin = strings.NewReader("#!/bin/sh\n" + text)
	testkit.Run(t, install)
	return machinetest.PackageOf(t, script)
}

func TestClusterThatIsTooOldUpgradesOnlyOnceItIsStopped(t *testing.T) {
	c := newCluster(t)
	c.newMachines(three...)
	// The script stands for a release that can only serve, and name its version.
	old := scriptedPackage(t, `case $* in
		serve) exec /opt/highwater serve ;;
		version*) echo '{"version":"v0.9.0","max_feature_level":`+strconv.Itoa(fsm.NewestLevel)+`}' ;;
		*) exit 2 ;;
	esac`)
	for _, id := range three {
		c.RunOn(id, "cp /usr/bin/highwater /opt")
	}
	c.Install(old, three...)
	machinetest.AddStoredDirectory(t, c.Dir, firstInit)
	c.set("RAFT_TIMEOUT=2s")
	asApplication := "HIGHWATER_API_KEY=" + c.newKey("cluster", "holder") + " highwater "
	c.startByHand()
	token := c.sh(asApplication + "acquire kept --ttl 1h")

	c.changesNothing(undone)
	before := c.machineStates()
	c.wantText(c.apply(undone, "--package", c.deb), version.UpgradeAdvice)
	if c.machineStates() != before {
		t.Fatal("the refused upgrade has changed a machine")
	}

	for _, id := range three {
		c.RunOn(id, "systemctl stop highwater")
	}
	c.apply(done, "--package", c.deb, "--start", "n1", "--start", "n2", "--start", "n3")
	c.want("the machines with the new binary", c.where("highwater version | grep -F "+version.Number), three...)
	c.wantText(c.sh("highwater get kept"), token)
	// An operator who installs the package with apt gets the advice that fits.
	c.wantText(c.RunOn("n1", "/var/lib/dpkg/info/highwater.postinst configure 0.17.0"), "stop all nodes")
	c.wantText(c.RunOn("n1", "/var/lib/dpkg/info/highwater.postinst configure 0.18.0"), "one node at a time")
	c.wantText(c.apply(undone, "--package", old), "--package: must have "+version.Oldest)
}

func TestApplyUpgradesACanaryFirstAndRollsBack(t *testing.T) {
	c := newCluster(t)
	old := machinetest.ReleasedPackage(t, testbin.Latest())
	c.Boot(three...)
	key := c.init("n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3")
	c.apply(done, "--new-cluster", "--package", old)
	c.hold(key)
	c.neverTwoDown()

	c.sh("head -c 1M " + c.deb + " > truncated.deb")
	c.changesNothing(undone, "--package", "truncated.deb")

	before := c.starts(three...)
	c.apply(undone, "--package", c.deb, "--max-restarts", "1")
	c.wantOneRestartSince(before)
	canary := c.restartedSince(before)
	c.want("the upgraded nodes", c.upgraded(), canary...)
	c.want("the machines with the new binary", c.where("highwater version | grep -F "+version.Number), canary...)
	c.apply(done, "--package", c.deb) // both releases have the same feature level
	c.want("the upgraded nodes", c.upgraded(), three...)
	c.wantText(c.apply(done, "--package", old), "DOWNGRADE")
	c.want("the upgraded nodes after the rollback", c.upgraded())

	// The released commands accept what this one has written, and the other way round.
	c.newKey("cluster", "earlier")
	released := testbin.ReleasedAt(t, testbin.Latest())
	c.sh(released + " init --dir cluster --update; " + released + " apply --dir cluster --yes")
	c.want("the machines that would form no second cluster", c.having("highwater.env", "FORMED=true"), three...)

	// A new API key must not finish an upgrade that apt has begun.
	c.Install(c.deb, "n1")
	before = c.starts(three...)
	c.newKey("cluster", "app")
	c.apply(done)
	c.want("the restarted nodes", c.restartedSince(before))
}

func TestPackageThatPassesTheCheckAndThenExitsReachesOneNode(t *testing.T) {
	c := startCluster(t)
	c.neverTwoDown()
	// The script stands for a faulty build. It finds the real binary on the operator's machine, or its copy on a node's.
	faulty := scriptedPackage(t, `[ "$*" != serve ] || exit 1
		[ -e /opt/highwater ] && exec /opt/highwater "$@"
		exec `+testbin.Current(t)+` "$@"`)
	for _, id := range three {
		c.RunOn(id, "cp /usr/bin/highwater /opt")
	}

	before := c.starts(three...)
	c.apply(undone, "--package", faulty, "--wait", "15s")
	c.wantOneRestartSince(before)
	c.apply(done, "--package", c.deb) // although the cluster is degraded
	c.wantVoters(three...)
}

// nextPackage has this program with one more feature level.
func nextPackage(t *testing.T) string {
	binary := filepath.Join(t.TempDir(), "highwater")
	testkit.Run(t, exec.Command("go", "build", "-C", testkit.Path("cmd/highwater"), "-buildvcs=false", "-o", binary,
		"-ldflags=-w -X github.com/highwater/highwater/fsm.further=+"))
	return machinetest.PackageOf(t, binary)
}

func TestFeatureLevelRisesOnlyWhenAsked(t *testing.T) {
	c := startCluster(t)
	next := nextPackage(t)
	wantLevel := func(want int) {
		t.Helper()
		if got := c.view().FeatureLevel; got != want {
			t.Fatalf("the feature level is %d, want %d", got, want)
		}
	}
	stillOld := func() []string {
		return c.where("highwater version --json | grep -E 'max_feature_level.: ?" + strconv.Itoa(fsm.NewestLevel) + "'")
	}

	// Restarting the last old node would raise it.
	c.apply(undone, "--package", next)
	c.changesNothing(undone, "--package", next)
	wantLevel(fsm.NewestLevel)
	c.apply(done, "--package", c.deb)
	c.want("the old nodes after the rollback", stillOld(), three...)
	c.apply(undone, "--package", next)
	if len(stillOld()) != 1 {
		t.Fatalf("%v have the old package, want one machine", stillOld())
	}
	last := stillOld()[0]

	// So would removing it, or starting it with the new package.
	c.apply(undone, "--remove", last)
	c.apply(done, last+"=10.0.0."+last[1:]) // the directory has forgotten it
	c.wantVoters(three...)
	c.RunOn(last, "systemctl stop highwater")
	c.apply(undone, "--start", last, "--package", next)
	c.want("the old nodes", stillOld(), last)
	wantLevel(fsm.NewestLevel)

	c.apply(done, "--start", last, "--package", next, "--raise-feature-level")
	testkit.Until(t, "the feature level to rise", func() bool { return c.view().FeatureLevel == fsm.NewestLevel+1 })
	c.changesNothing(undone, "--package", c.deb)
	c.wantVoters(three...)
}
