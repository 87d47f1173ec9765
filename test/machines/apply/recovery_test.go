//go:build slow && linux

package apply

import (
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

var startAll = strings.Fields("--start n1 --start n2 --start n3")

func (c *cluster) runOnAll(script string) {
	c.t.Helper()
	for _, id := range three {
		c.RunOn(id, script)
	}
}

func TestStoppedNodesStartOnlyWhenAsked(t *testing.T) {
	c := startCluster(t)
	c.RunOn("n2", "systemctl stop highwater")
	c.newKey("cluster", "app")
	c.apply(undone)
	c.want("the running nodes", c.active(), "n1", "n3")
	c.want("the machines with the new key", c.having("keys", `"app"`), three...)

	c.runOnAll("systemctl stop highwater")
	c.apply(undone)
	c.want("the running nodes", c.active())
	c.apply(done, startAll...)
	c.wantVoters(three...)

	// A recovery disables the nodes whose data must not return.
	c.RunOn("n2", "systemctl disable --now highwater")
	c.changesNothing(undone, "--start", "n2")
	c.RunOn("n2", "systemctl enable --now highwater")
	c.sh("highwater health --cluster --wait 2m")

	// Someone stops the leader while a run has yet to restart it.
	leader := c.view().Leader
	c.set("REMOVE_DEAD_AFTER=30m")
	run := c.stopAtFirstRestart("--wait", "15s")
	c.sh("highwater health --cluster --wait 2m")
	c.RunOn(leader, "systemctl stop highwater")
	run.Signal(t, syscall.SIGCONT)
	if got, active := c.exitCode(run), c.active(); got != undone || slices.Contains(active, leader) {
		t.Errorf("apply exited with %d and left %v running, want %d and no %s", got, active, undone, leader)
	}
}

func TestApplyRevokesKeysDuringARecoveryWithoutDisturbingIt(t *testing.T) {
	c := newCluster(t)
	c.Boot(three...)
	app := c.init("n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3")
	c.apply(done, "--new-cluster", "--package", c.deb)

	c.runOnAll(`systemctl stop highwater; printf '\nHIGHWATER_PAUSED=true\n' >> /etc/highwater/highwater.env`)
	c.revoke("holder", "join")
	c.apply(undone, append(startAll, "--overwrite", "n1")...)
	c.want("the running nodes", c.active())
	c.want("the machines that are still paused", c.having("highwater.env", "PAUSED=true"), three...)

	c.runOnAll("systemctl start highwater")
	c.sh("highwater health --wait 2m")
	before := c.starts(three...)
	c.set("REMOVE_DEAD_AFTER=30m")
	c.apply(undone, "--wait", "5s")
	c.want("the restarted nodes", c.restartedSince(before))
	c.want("the nodes that accept the revoked key", c.accepting(app, three...))

	c.sh("highwater finish-recovery --resume --yes")
	c.runOnAll("sed -i /HIGHWATER_PAUSED/d /etc/highwater/highwater.env")
	c.apply(done)
	c.want("the nodes that run with the setting", c.runningWith("REMOVE_DEAD_AFTER=30m"), three...)
}

// The survivor has a log store and a data directory of its own, and the machine that returns has a mount point.
func TestRecoveryPausesContinuesAndTakesALostMachineBack(t *testing.T) {
	c := newCluster(t)
	c.newMachines(three...)
	c.RunOn("n3", "install -d -o highwater /srv/data")
	c.dropIn("n3", "ExecStart=", "ExecStart=/usr/bin/highwater serve --data-dir /srv/data", "ReadWritePaths=/srv/data")
	c.RunOn("n1", "install -d -o highwater /srv/data")
	c.dropIn("n1", "BindPaths=/srv/data:/var/lib/highwater")
	app := c.init("n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3")
	c.set("LOG_STORE=bolt", "n3")
	c.apply(done, "--new-cluster")
	c.sh("highwater sequence start invoices 1000; highwater next invoices; highwater acquire held --ttl 1h")
	c.sh("highwater sequence start forgotten 1000; highwater next forgotten")
	joinKey := c.sh("grep -o 'hwk_.*' cluster/n1/highwater.env")
	c.changesNothing(undone, "--recover", "--survivor", "n3")

	c.Halt("n1")
	c.RunOn("n2", "systemctl stop highwater; rm -r /var/lib/highwater/*; systemctl start highwater")
	command := []string{"--recover", "--sequence", "invoices=2000"}
	c.wantText(c.apply(undone, command...), "add --lost n1")
	lost := append(slices.Clone(command), "--lost", "n1")
	c.wantText(c.apply(undone, lost...), "stays paused")
	c.want("the running nodes", c.active(), "n3")
	c.Halt("n3")
	c.Boot("n3")
	c.sh(`highwater health --wait 2m --endpoints https://10.0.0.3:8400
		{ HIGHWATER_API_KEY=` + app + ` highwater acquire held --endpoints https://10.0.0.3:8400 2>&1 || true; } | grep paused`)
	c.wantText(c.apply(undone, "--start", "n2"), "a recovery is unfinished")

	output := c.apply(undone, append(lost, "--resume")...)
	c.wantText(output, "n1 is lost")
	c.wantText(output, "frozen: forgotten")
	c.wantVoters("n2", "n3")
	c.Boot("n1")
	c.wantText(c.apply(undone), "data from before the recovery")
	c.apply(done, command...)
	c.wantVoters(three...)
	c.want("the next value", strings.Fields(c.sh("highwater next invoices")), "2000")
	c.want("the machines that keep an old log", c.where("ls /srv/data/lost+found/*/wal"), "n1")
	c.want("the nodes that accept the old join key", c.accepting(joinKey, three...))
	c.changesNothing(done, command...)
}

// These checks rest on what systemd, /proc and ssh say, which the simulation only models.
func TestRecoveryFindsHiddenDataAndPrefersNewerMemory(t *testing.T) {
	c := newCluster(t)
	c.newMachines(three...)
	c.init("n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3")
	c.apply(done, "--new-cluster")
	c.sh("highwater sequence start invoices 1000; highwater next invoices")
	c.RunOn("n3", "systemctl stop highwater")
	c.sh("highwater health --wait 2m; highwater next invoices --count 500")
	for _, id := range []string{"n1", "n2"} {
		c.RunOn(id, "rm -r /var/lib/highwater/*")
	}
	command := []string{"--recover", "--resume"}

	c.RunOn("n3", "echo '/dev/missing /var/lib/highwater ext4 nofail' >> /etc/fstab")
	c.wantText(c.apply(undone, command...), "n3: nothing is mounted at /var/lib/highwater")
	c.RunOn("n3", "sed -i /missing/d /etc/fstab; systemctl daemon-reload")

	c.RunOn("n1", "systemctl kill --signal STOP highwater")
	c.wantText(c.apply(undone, command...), "n1 runs although its files have disappeared")
	c.RunOn("n1", "systemctl kill --signal CONT highwater")
	c.wantText(c.apply(undone, append(command, "n2=10.0.0.8")...), "n2 is not lost")

	output := c.apply(done, command...)
	c.wantText(output, "last written")
	c.wantText(output, "restore the newest of those backups")
	c.wantText(c.sh("highwater sequence list"), "1500")
	c.wantVoters(three...)
}

func TestRehearsalRebuildsABackupInANewDirectory(t *testing.T) {
	c := newCluster(t)
	c.Boot(three...)
	c.init("n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3")
	backup := testkit.Path("test/compat/testdata/" + testbin.Latest() + ".backup")
	production := regexp.MustCompile(`[0-9a-f]{32}`).FindString(c.sh("highwater snapshot inspect " + backup))

	rehearse := func() {
		c.apply(done, "--recover", "--from-backup", backup, "--package", c.deb, "--sequence", "orders=200", "--resume")
		c.wantVoters(three...)
		c.wantText(c.sh("highwater next orders"), "200")
	}
	rehearse()
	c.want("the nodes that run to replace the backup's cluster", c.runningWith("REPLACES="+production), three...)
	c.changesNothing(done)

	erase := testkit.BlockWith(t, "docs/operate/backups.md", "sh", "rm -r rehearsal")
	c.sh(strings.NewReplacer("10.9.0.", "10.0.0.", "rehearsal", "cluster").Replace(erase))
	c.init("n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3")
	rehearse()
}
