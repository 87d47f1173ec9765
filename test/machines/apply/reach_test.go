//go:build slow && linux

package apply

import (
	"fmt"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

// liveThroughChanges takes a cluster through each kind of step, on machines that boot returns without Highwater. hostOf
// gives the host for a machine's number. configure, if set, changes the new directory.
func (c *cluster) liveThroughChanges(hostOf string, boot func(machine string), configure func()) {
	node := func(number int) string { return fmt.Sprintf("n%d="+hostOf, number, number) }
	for _, id := range three {
		boot(id)
	}
	key := c.init(strings.Join([]string{node(1), node(2), node(3)}, " "))
	if configure != nil {
		configure()
	}
	c.apply(done, "--new-cluster", "--package", c.deb)
	c.hold(key)
	c.changesNothing(done)

	c.set("REMOVE_DEAD_AFTER=30m")
	c.apply(done, "--renew")
	c.want("the nodes that run with the setting", c.runningWith("REMOVE_DEAD_AFTER=30m"), three...)

	c.Destroy("n2")
	boot("n2")
	boot("n4")
	c.apply(done, "--replace", "n2", node(4), "--package", c.deb)
	c.wantVoters("n1", "n2", "n3", "n4")

	c.apply(done, "--remove", "n4")
	c.wantVoters(three...)
	c.want("the running nodes", c.active(), three...)
}

func TestApplyReachesMachinesByIPv6(t *testing.T) {
	c := newCluster(t)
	c.liveThroughChanges("fd00::%d", func(machine string) { c.Boot(machine) }, nil)
}

// As on Debian, each machine resolves its own name to a loopback address.
func TestApplyReachesMachinesByName(t *testing.T) {
	c := newCluster(t)
	c.sh(`for n in 1 2 3 4; do echo "10.0.0.$n node$n.example"; done >> /etc/hosts`)
	c.liveThroughChanges("node%d.example", func(machine string) {
		c.Boot(machine)
		c.RunOn(machine, fmt.Sprintf(`sed -i 's/^10.0.0.%s /127.0.1.1 /' /etc/hosts`, machine[1:]))
	}, nil)
}

// The operator has a route only to the jump host, and may not log in to a node's machine as root.
func TestApplyReachesMachinesThroughAJumpHostWithSudo(t *testing.T) {
	c := newCluster(t)
	c.Boot("jump=9")
	c.sh("ip route add prohibit 10.0.0.0/29")
	tunnel := testkit.Start(t, c.command("ssh", "-D", "127.0.0.1:1080", "jump", "echo connected; exec sleep 3600"))
	tunnel.AwaitOutput(t, "connected", 1)
	c.env = []string{"HTTPS_PROXY=socks5://127.0.0.1:1080"}
	c.flags = []string{"--ssh", "ssh -J jump -l deploy", "--sudo"}
	c.liveThroughChanges("10.0.0.%d", func(machine string) {
		c.Boot(machine)
		c.RunOn(machine, `useradd --create-home deploy; mv /root/.ssh /home/deploy; chown -R deploy /home/deploy
			echo 'echo Welcome' >> /home/deploy/.ssh/rc
			echo 'deploy ALL=NOPASSWD: ALL' > /etc/sudoers.d/deploy`)
	}, nil)

	c.flags = []string{"--ssh", "ssh -J jump -l deploy"}
	c.changesNothing(undone, "--restart")
}

func TestApplyRefusesAConnectionWithATerminal(t *testing.T) {
	c := newCluster(t)
	c.newMachines(three...)
	c.init("n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3")
	c.sh("echo 'RequestTTY force' >> ~/.ssh/config")

	run := c.begin("--new-cluster")
	if code := c.exitCode(run); code != undone || !strings.Contains(run.Output.String(), "--ssh 'ssh -T'") {
		t.Fatalf("apply exited with %d, want %d and the remedy:\n%s", code, undone, run.Output)
	}
	c.want("the running nodes", c.active())

	c.apply(done, "--new-cluster", "--ssh", "ssh -T")
	c.wantVoters(three...)
}

func TestApplyPresentsTheOperatorsCertificate(t *testing.T) {
	c := newCluster(t)
	const issue = "rm -f cluster/certs/operator.*; highwater cert client --dir cluster/certs --name operator"
	c.liveThroughChanges("10.0.0.%d", func(machine string) { c.Boot(machine) }, func() {
		c.set("TLS_CLIENT_CA=/etc/highwater/ca.crt")
		c.sh(issue + `
			echo "export HIGHWATER_TLS_CERT=$PWD/cluster/certs/operator.crt" >> cluster/operator.env
			echo "export HIGHWATER_TLS_KEY=$PWD/cluster/certs/operator.key" >> cluster/operator.env`)
	})
	if out, err := c.script("unset HIGHWATER_TLS_CERT HIGHWATER_TLS_KEY; highwater health").CombinedOutput(); err == nil {
		t.Fatalf("highwater health without a certificate printed %q, want a failure", out)
	}

	c.apply(done, "--rotate-ca", "trust")
	c.apply(done, "--rotate-ca", "sign")
	c.changesNothing(undone, "--rotate-ca", "finish") // it would lock the operator out
	c.sh(issue)
	c.apply(done, "--rotate-ca", "finish")
	c.wantVoters(three...)
}
