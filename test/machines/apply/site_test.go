//go:build slow && linux

package apply

import (
	"io"
	"os"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/test/machines/internal/machinetest"
)

// dropIn gives a machine's unit these lines, or none, without restarting the node.
func (c *cluster) dropIn(machine string, lines ...string) {
	c.t.Helper()
	c.RunOn(machine, "mkdir -p /etc/systemd/system/highwater.service.d; cat > /etc/systemd/system/highwater.service.d/site.conf << 'END'\n"+
		"[Service]\n"+strings.Join(lines, "\n")+"\nEND\nsystemctl daemon-reload")
}

func (c *cluster) wantText(output, text string) {
	c.t.Helper()
	if !strings.Contains(output, text) {
		c.t.Errorf("apply printed\n%s\nwant %q", output, text)
	}
}

func TestUnitThatRunsAnotherBinaryGetsNoPackage(t *testing.T) {
	c := newCluster(t)
	c.Boot(three...)
	c.init("n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3")
	old := machinetest.ReleasedPackage(t, testbin.Latest())
	c.dropIn("n1", "ExecStart=", "ExecStart=/usr/local/bin/highwater serve")
	c.changesNothing(undone, "--new-cluster", "--package", old)
	c.dropIn("n1", "ExecStart=", "ExecStart=/usr/bin/nice /usr/bin/highwater serve")
	c.apply(done, "--new-cluster", "--package", old)

	c.RunOn("n2", `cp /usr/bin/highwater /opt; printf '#!/bin/sh\nexec /opt/highwater "$@"\n' | install /dev/stdin /opt/wrapper`)
	c.dropIn("n2", "ExecStart=", "ExecStart=/opt/highwater serve")
	c.changesNothing(undone, "--package", c.deb)

	// Only the running version can show what a script starts.
	c.dropIn("n2", "ExecStart=", "ExecStart=/opt/wrapper serve")
	c.wantText(c.apply(undone, "--package", c.deb, "--raise-feature-level"), "but the package has")
	c.RunOn("n2", "sed -i s,/opt/,/usr/bin/, /opt/wrapper")
	c.apply(done, "--package", c.deb, "--restart", "--raise-feature-level")
	c.want("the upgraded nodes", c.upgraded(), three...)
}

func TestMachinesWithTheirOwnLayoutWork(t *testing.T) {
	c := newCluster(t)
	c.Boot("n1", "n2", "n3", "n4")
	for _, id := range three {
		c.RunOn(id, "mkdir -m 777 /srv/data /srv/audit")
	}
	c.dropIn("n1", "ExecStart=", "ExecStart=/usr/bin/highwater serve --data-dir /srv/data", "ReadWritePaths=/srv/data")
	c.dropIn("n2", "BindPaths=/srv/data:/var/lib/highwater")
	c.dropIn("n3", "ReadWritePaths=/srv/data \\", "  /srv/audit")
	c.RunOn("n3", "ip address add 10.0.0.33/32 dev lo")
	key := c.init("n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.33")
	c.set("AUDIT_LOG=/srv/audit/log", "n3")
	c.apply(done, "--new-cluster", "--package", c.deb)
	c.hold(key)
	c.changesNothing(done, "--replace", "n1", "--replace", "n2")
	for _, id := range []string{"n1", "n2"} {
		c.RunOn(id, "systemctl stop highwater")
		c.changesNothing(undone, "--replace", id)
		c.apply(done, "--start", id)
	}

	c.RunOn("n2", "chmod 700 /etc/highwater")
	c.set("REMOVE_DEAD_AFTER=30m", "n2")
	c.apply(done)
	c.want("the nodes that run with the setting", c.runningWith("REMOVE_DEAD_AFTER=30m"), "n2")
	c.want("the mode of the directory", strings.Fields(c.RunOn("n2", "stat -c %a /etc/highwater")), "700")

	c.RunOn("n2", `cd /etc/highwater; cp -p highwater.env /root; echo HIGHWATER_RAFT_TIMEOUT=soon >> highwater.env; systemctl restart highwater`)
	testkit.Until(t, "n2 to exit", func() bool { return len(c.where("systemctl is-failed highwater")) == 1 })
	c.RunOn("n2", "cp -p /root/highwater.env /etc/highwater")
	c.wantText(c.apply(undone), "--start n2")
	c.apply(done, "--start", "n2")
}

func TestRunWaitsForDpkgAndDeletesWhatAPowerCutHasLeft(t *testing.T) {
	c := newCluster(t)
	c.Boot("n1")
	c.init("n1=10.0.0.1")
	const leftovers = "/var/tmp/highwater-apply.old /var/cache/highwater-apply.old /etc/highwater/.new"
	c.RunOn("n1", "for d in "+leftovers+"; do mkdir -p $d; echo secret > $d/in; done")
	other := testkit.Start(t, c.CommandOn("n1", "dpkg", "--install", c.slowPackage()))
	other.AwaitOutput(t, "holding", 1)

	run := c.begin("--new-cluster", "--package", c.deb)
	run.AwaitOutput(t, "dpkg's lock", 1)
	c.RunOn("n1", "touch /run/released")
	if got := c.exitCode(run); got != done {
		t.Fatalf("apply exited with %d, want %d:\n%s", got, done, run.Output)
	}
	c.want("the temporary files", strings.Fields(c.RunOn("n1", "find /var/tmp /var/cache /etc/highwater -name 'highwater-apply.*' -o -name .new")))
}

// slowPackage builds a package on n1, whose installation lasts until /run/released exists.
func (c *cluster) slowPackage() string {
	c.RunOn("n1", `mkdir -p /root/slow/DEBIAN; cd /root/slow/DEBIAN
		printf '%s\n' 'Package: slow' 'Version: 1' 'Architecture: all' 'Maintainer: tests' 'Description: slow' > control
		printf '#!/bin/sh\necho holding; until [ -e /run/released ]; do sleep 0.1; done\n' | install /dev/stdin postinst
		dpkg-deb --build /root/slow`)
	return "/root/slow.deb"
}

// One machine waits for a request when its link goes down, and the other for the rest of an upload.
func TestLocksEndSoonAfterTheConnectionsStall(t *testing.T) {
	c := newCluster(t)
	c.Boot("n1", "n2")
	c.Install(c.deb, "n1")
	c.init("n1=10.0.0.1 n2=10.0.0.2")
	c.sh("tc qdisc add dev to-n2 root tbf rate 2mbit burst 32k latency 1s")
	before := c.machineStates()
	run := c.begin("--new-cluster", "--package", c.deb)
	run.AwaitOutput(t, "uploading the package to n2: ", 12) // for longer than a lock survives silence
	locked := func() []string { return c.where("! flock -n /run/highwater-apply.lock true") }
	c.want("the locked machines", locked(), "n1", "n2")

	c.Unplug("n1", "n2")
	testkit.Until(t, "the locks to end", func() bool { return len(locked()) == 0 })
	c.sh("tc qdisc delete dev to-n2 root")
	c.Plug("n1", "n2")
	_, err := os.Stat(c.Dir + "/cluster/applied.json")
	if got := c.exitCode(run); got != undone || c.machineStates() != before || err == nil {
		t.Errorf("apply exited with %d, want %d and no change:\n%s", got, undone, run.Output)
	}
}

func TestPassphraseIsAskedForOneMachineAtATimeAndNotEchoed(t *testing.T) {
	testkit.Requires(t, "script")
	c := newCluster(t)
	c.newMachines(three...)
	c.init("n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3")
	const passphrase = "open-sesame"
	c.sh("ssh-keygen -q -p -a 1 -f ~/.ssh/id_ed25519 -N " + passphrase)
	terminal := c.command("script", "--quiet", "--return", "--command", "highwater apply --new-cluster --dry-run; stty -a", "/dev/null")
	keyboard, err := terminal.StdinPipe()
	testkit.Must(t, err)
	run := testkit.Start(t, terminal)
	for count := 1; count <= 3; count++ {
		run.AwaitOutput(t, "Enter passphrase", count)
		_, err := io.WriteString(keyboard, passphrase+"\n")
		testkit.Must(t, err)
	}
	run.Wait(t)
	if output := run.Output.String(); strings.Contains(output, passphrase) || !strings.Contains(output, "NEW CLUSTER") || !strings.Contains(output, " echo ") {
		t.Errorf("the terminal shows\n%s\nwant a plan, no passphrase, and echo switched on again", output)
	}
}

func TestTrialIsWipedAsTheManualSays(t *testing.T) {
	c := newCluster(t)
	c.newMachines(three...)
	for range 2 {
		c.init("n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3")
		c.apply(done, "--new-cluster")
		c.sh(testkit.BlockWith(t, "docs/operate/changes.md", "sh", "rm -r cluster"))
	}
}

func TestCheckHasTheUnitsCredentialsAndFiles(t *testing.T) {
	c := newCluster(t)
	c.newMachines("n1")
	app := c.init("n1=10.0.0.1")
	c.apply(done, "--new-cluster")
	c.RunOn("n1", "install -m 600 /etc/highwater/n1.key /root/key")
	credential := "LoadCredential=key:/root/key"
	c.dropIn("n1", credential)
	c.set("TLS_KEY=/run/credentials/highwater.service/key")
	c.apply(done)
	c.apply(done, "--restart")

	c.dropIn("n1", credential, "EnvironmentFile=-/etc/optional", "EnvironmentFile=/etc/required")
	before := c.starts("n1")
	c.wantText(c.apply(undone, "--restart"), "/etc/required, which is missing")
	c.revoke("holder")
	c.wantText(c.apply(undone, "--restart"), "only API keys are revoked")
	c.want("the nodes that accept the revoked key", c.accepting(app, "n1"))
	c.want("the restarted nodes", c.restartedSince(before))
	c.RunOn("n1", "touch /etc/required")
	c.apply(done, "--restart")
}

func TestPackageWithAnotherUnitIsInstalledAndStaysHeld(t *testing.T) {
	c := newCluster(t)
	c.newMachines("n1")
	c.init("n1=10.0.0.1")
	c.apply(done, "--new-cluster")
	c.RunOn("n1", "apt-mark hold highwater")
	c.changesNothing(done, "--package", c.deb)
	c.sh(`dpkg-deb --raw-extract ` + c.deb + ` other; sed -i s/LimitNOFILE=.*/LimitNOFILE=60000/ other/usr/lib/systemd/system/highwater.service
		dpkg-deb -Znone --build other other.deb`)
	c.apply(done, "--package", "other.deb")
	c.want("the limit", strings.Fields(c.RunOn("n1", "systemctl show highwater -P LimitNOFILE")), "60000")
	c.want("the held packages", strings.Fields(c.RunOn("n1", "apt-mark showhold")), "highwater")
	c.changesNothing(done, "--package", "other.deb")
}
