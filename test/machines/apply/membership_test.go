//go:build slow && linux

package apply

import (
	"os"
	"slices"
	"testing"

	"github.com/highwater/highwater/httpapi/wire"
)

func TestClusterFormsOnlyOnTheFirstDayAndWhenAsked(t *testing.T) {
	c := newCluster(t)
	c.Boot(three...)
	key := c.init("n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3")
	first := []string{"--new-cluster", "--package", c.deb}

	c.changesNothing(undone, "--new-cluster") // without the package
	before := c.machineStates()
	unconfirmed := c.command(append([]string{"highwater", "apply", "--dir", "cluster"}, first...)...)
	if out, _ := unconfirmed.CombinedOutput(); unconfirmed.ProcessState.ExitCode() != undone || c.machineStates() != before {
		t.Fatalf("without a terminal or --yes, apply ended with %v, want %d and no change:\n%s", unconfirmed.ProcessState, undone, out)
	}
	c.changesNothing(done, append(first, "--dry-run")...)
	c.Unplug("n3")
	c.changesNothing(undone, first...)
	c.Plug("n3")
	c.apply(undone, "--package", c.deb)
	c.want("the nodes that run without --new-cluster", c.active())

	c.apply(done, first...)
	c.wantVoters(three...)
	c.want("the nodes that start at boot", c.where("systemctl is-enabled highwater"), three...)
	release := c.hold(key)
	c.changesNothing(done, first...)
	release()

	// All machines are wiped, and a script still says --new-cluster.
	c.newMachines(three...)
	c.changesNothing(undone, "--new-cluster")
}

func TestClusterGrowsAndShrinks(t *testing.T) {
	c := startCluster(t)
	five := []string{"n1", "n2", "n3", "n4", "n5"}
	c.newMachines("n4")
	c.Boot("n5")
	before := c.starts(three...)
	c.apply(done, "n4=10.0.0.4", "n5=10.0.0.5", "--package", c.deb)
	c.wantVoters(five...)
	c.want("the restarted nodes", c.restartedSince(before))
	c.want("the nodes with the setting that the old ones share", c.runningWith("RAFT_TIMEOUT=2s"), five...)

	// A restart would bring back a node that was removed by hand.
	c.sh("highwater leader transfer --to n5; highwater node remove n4")
	before = c.starts("n4")
	c.apply(undone, "--restart", "--max-restarts", "0")
	c.set("REMOVE_DEAD_AFTER=30m", "n4")
	c.apply(undone)
	c.want("the restarted nodes", c.restartedSince(before))

	// Forgetting a member does not remove it.
	c.sh("highwater leader transfer --to n1; highwater init --dir cluster --update --forget n5 || [ $? = 1 ]") // n5 is no endpoint now
	c.apply(undone)
	c.want("the members", c.members(anyNode), "n1", "n2", "n3", "n5")

	c.sh("highwater leader transfer --to n5")
	for range 2 {
		c.apply(done, "--remove", "n4", "--remove", "n5")
	}
	c.wantVoters(three...)
	c.want("the nodes that accept the join key of n4", c.accepting(c.RunOn("n4", "grep -o 'hwk_.*' /etc/highwater/highwater.env"), three...))
	c.want("the nodes that list n4 or n5", slices.Concat(c.having("highwater.env", "10.0.0.4"), c.having("highwater.env", "10.0.0.5")))
	c.Halt("n5")
	c.Boot("n5")
	c.want("the running nodes after a reboot of n5", c.active(), three...)
	if _, err := os.Stat(c.Path("n5", "/var/lib/highwater/wal")); err != nil {
		t.Errorf("the log of the removed node: %v, want it kept", err)
	}

	c.RunOn("n5", "rm -r /var/lib/highwater /etc/highwater")
	c.apply(done, "n5=10.0.0.5")
	c.wantVoters("n1", "n2", "n3", "n5")
}

func TestMachinesAreReplacedOnlyWhenAskedAndCanMove(t *testing.T) {
	c := startCluster(t)
	c.newMachines("n8")
	c.changesNothing(undone, "n2=10.0.0.8", "--replace", "n2") // the old machine still runs
	c.Destroy("n8")

	c.newMachines("n2")
	c.apply(undone)
	c.want("the running nodes", c.active(), "n1", "n3")
	c.want("the members", c.members(anyNode), three...)
	c.apply(done, "--replace", "n2")
	c.changesNothing(done, "--replace", "n2")
	c.wantVoters(three...)

	c.Halt("n3")
	c.Boot("n3=9")
	c.apply(done, "n3=10.0.0.9")
	c.newMachines("n2=8")
	c.apply(done, "n2=10.0.0.8", "--replace", "n2")
	c.wantVoters(three...)
	c.want("the members that have moved", c.members(func(n wire.Node) bool {
		return n.ClusterAddr == "10.0.0.8:8401" || n.ClusterAddr == "10.0.0.9:8401"
	}), "n2", "n3")
}
