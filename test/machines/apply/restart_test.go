//go:build slow && linux

package apply

import (
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/highwater/highwater/internal/platform"
	"github.com/highwater/highwater/internal/testkit"
)

func TestSettingRestartsOneNodeAtATimeAndTheLeaderLast(t *testing.T) {
	c := startCluster(t)
	c.neverTwoDown()
	before, leader := c.starts(three...), c.view().Leader
	c.set("REMOVE_DEAD_AFTER=30m")
	c.apply(done)
	c.want("the nodes that run with the setting", c.runningWith("REMOVE_DEAD_AFTER=30m"), three...)
	c.want("the last node to restart", c.restartedSince(before)[2:], leader)

	before = c.starts(three...)
	c.set("REMOVE_DEAD_AFTER=", "n2")
	c.apply(done)
	c.want("the restarted nodes", c.restartedSince(before), "n2")
}

// stopAtFirstRestart starts a run, and returns once that has restarted a node and has then been stopped.
func (c *cluster) stopAtFirstRestart(args ...string) *testkit.Process {
	c.t.Helper()
	before := c.starts(three...)
	run := c.begin(args...)
	run.Await(c.t, "a restart", func() bool { return len(c.restartedSince(before)) > 0 })
	run.Signal(c.t, syscall.SIGSTOP)
	return run
}

func TestOnlyOneOfTwoOperatorsChangesTheMachines(t *testing.T) {
	c := startCluster(t)
	c.neverTwoDown()
	c.sh("cp -a cluster second")
	first := c.stopAtFirstRestart("--restart")
	c.apply(inProgress, "--dir", "second", "--restart")
	first.Signal(t, syscall.SIGCONT)
	if got := c.exitCode(first); got != done {
		t.Fatalf("the first run exited with %d, want %d", got, done)
	}

	c.sh("rm -r second; cp -a cluster second")
	one, other := c.begin("--restart"), c.begin("--dir", "second", "--restart")
	if codes := []int{c.exitCode(one), c.exitCode(other)}; !slices.Contains(codes, done) {
		t.Errorf("two simultaneous runs exited with %v, want %d from one", codes, done)
	}
}

func TestBadSettingsAreRefusedOrUndone(t *testing.T) {
	c := startCluster(t)
	c.neverTwoDown()
	for _, setting := range []string{
		"RAFT_TIMEOUT=soon", "RAFT_TIMOUT=3s", "AUDIT_LOG=/var/tmp/missing/audit", "DATA_DIR=/var/lib/highwater/other", "PAUSED=true",
	} {
		c.sh("rm -rf bad; cp -a cluster bad")
		c.setIn("bad", setting, "n3")
		c.changesNothing(undone, "--dir", "bad")
	}
	c.sh("rm -r bad; cp -a cluster bad; echo '{broken' >> bad/keys")
	c.changesNothing(undone, "--dir", "bad")

	// Both pass the check. With the first, a node exits; with the second, no client can reach it.
	for _, address := range []string{"10.0.0.77:8400", "127.0.0.1:8400"} {
		before := c.starts(three...)
		c.set("HTTP_ADDR=" + address)
		c.apply(undone, "--wait", "20s")
		c.wantOneRestartSince(before)
		c.want("the machines that would boot with the setting", c.having("highwater.env", "HTTP_ADDR="+address))
		c.sh("highwater health --cluster --wait 2m")
	}
	c.restoreAddresses()
	c.apply(done)
}

func (c *cluster) restoreAddresses() {
	for _, id := range three {
		c.set("HTTP_ADDR=10.0.0."+id[1:]+":8400", id)
	}
}

// interrupt kills a run and its ssh as soon as a step shows on a machine.
func (c *cluster) interrupt(what string, shows func() bool, args ...string) {
	c.t.Helper()
	run := c.begin(args...)
	run.Await(c.t, what, shows)
	if exited(run) {
		c.t.Fatalf("apply %q had exited by the time of %s, want to kill it:\n%s", args, what, run.Output)
	}
	testkit.Must(c.t, platform.KillProcessGroup(run.Cmd))
	run.Wait(c.t)
	// A step that has arrived runs to its end, and keeps its machine's lock until then.
	testkit.Until(c.t, "the locks to end", func() bool { return len(c.where("! flock -n /run/highwater-apply.lock true")) == 0 })
}

func TestInterruptedRunIsFinishedByTheSameCommand(t *testing.T) {
	c := newCluster(t)
	c.newMachines("n1", "n2", "n3", "n4")
	key := c.init("n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3")
	c.newKey("cluster", "app")
	c.interrupt("the first copy", func() bool { return len(c.having("keys", "holder")) > 0 }, "--new-cluster")
	c.interrupt("the first start", func() bool { return slices.ContainsFunc(three, c.enabled) }, "--new-cluster")
	c.apply(done, "--new-cluster")
	c.hold(key)
	c.neverTwoDown()

	c.revoke("app", "join", "operator")
	c.set("REMOVE_DEAD_AFTER=30m")
	c.interrupt("the first new auth file", func() bool { return len(c.having("keys", `"app"`)) < 3 })
	for count := 1; count <= 3; count++ {
		c.interrupt("one more copy of the setting", func() bool { return len(c.having("highwater.env", "DEAD_AFTER")) >= count })
	}
	c.apply(done)
	c.want("the nodes that run with the setting", c.runningWith("REMOVE_DEAD_AFTER=30m"), three...)

	c.interrupt("the copy to a new machine", func() bool { return c.file("n4", "keys") != "" }, "n4=10.0.0.4")
	c.apply(done, "n4=10.0.0.4")
	c.wantVoters("n1", "n2", "n3", "n4")
	c.interrupt("the beginning of a removal", func() bool { return !c.enabled("n4") }, "--remove", "n4")
	c.apply(done, "--remove", "n4")
	c.wantVoters(three...)
	c.want("the running nodes", c.active(), three...)

	// A harmful setting has taken one node down, so the next run must not try it on another.
	before := c.starts(three...)
	c.set("HTTP_ADDR=10.0.0.77:8400")
	c.interrupt("a restart", func() bool { return len(c.restartedSince(before)) > 0 })
	c.apply(undone, "--wait", "10s")
	c.wantOneRestartSince(before)
	c.restoreAddresses()
	c.apply(done)
}

func TestDropInsOfTheUnitAreRespected(t *testing.T) {
	c := startCluster(t)
	c.RunOn("n2", `useradd --system svc; chown -R svc /etc/highwater; mkdir -p /etc/systemd/system/highwater.service.d
		printf '%s\n' '[Service]' User=svc Group=adm LogsDirectoryMode=0750 'Environment="OTHER=a b$c"' \
			> /etc/systemd/system/highwater.service.d/site.conf
		systemctl daemon-reload; systemctl restart highwater`)
	c.sh("highwater health --cluster --wait 2m")
	wantOwners := func(after string) {
		t.Helper()
		got := c.RunOn("n2", "stat -c %U:%G:%a /var/lib/highwater /var/log/highwater; stat -c %U /etc/highwater/highwater.env")
		c.want("the owners and modes after "+after, strings.Fields(got), "svc:adm:700", "svc:adm:750", "svc")
	}
	c.wantVoters(three...)
	c.changesNothing(done, "--dry-run")
	wantOwners("a dry run")
	c.set("REMOVE_DEAD_AFTER=30m", "n2")
	c.apply(done)
	wantOwners("a restart")
}
