//go:build kubernetes

package chart

import (
	"fmt"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/creack/pty"

	"github.com/highwater/highwater/deploy/kubetest/controlplane"
	"github.com/highwater/highwater/internal/testkit"
)

func TestDisastersRepeatNothing(t *testing.T) {
	c := install(t, options{})
	c.witness(t) // compares tokens across all subtests
	step(t, "LostQuorum", func(t *testing.T) {
		script := manual(t, "Recover from a lost quorum", 1)[0]
		c.withoutRestart(t, threePods, func() { c.refused(t, script, "has a quorum, according to") })
		c.survive(t, func(*application) {
			c.loseQuorum(t)
		}, func() {
			c.sh(t, script)
			c.declineToResume(t)
		})
	})
	step(t, "AllVolumesLost", func(t *testing.T) {
		backUp(t, c)
		c.survive(t, func(*application) {
			c.loseVolumes(t, threePods...)
		}, func() { c.sh(t, manual(t, "Rebuild from a backup", 2)[0]) })
	})
	step(t, "EmptyPodsWaitForABackup", func(t *testing.T) {
		backUp(t, c)
		c.survive(t, func(*application) {
			c.startEmpty(t)
		}, func() { c.sh(t, manual(t, "Rebuild from a backup", 2)[0]) })
	})
	step(t, "NoBackup", func(t *testing.T) {
		c.survive(t, func(*application) {
			c.startEmpty(t)
		}, func() { c.sh(t, manual(t, "Rebuild without a backup", 1)[0]) })
	})
	step(t, "BackupInAFile", func(t *testing.T) {
		blocks := manual(t, "Rebuild from a file", 2)
		backUp(t, c)
		c.survive(t, func(*application) {
			c.loseVolumes(t, threePods...)
			c.sh(t, manual(t, "Uninstall", 1)[0]+"kubectl delete pvc data-highwater-{0,1,2}")
			c.refused(t, "kubectl get configmap highwater-formed", "NotFound")
		}, func() { c.sh(t, edit(t, blocks[0], "FILE", filepath.Join(c.volume(t, "backups"), "highwater-daily"))) })
		c.sh(t, blocks[1])
		c.wantNoPause(t)
	})
}

func TestRecoveryWithoutPauseWarnsAndServes(t *testing.T) {
	c := install(t, options{})
	w := c.witness(t)
	c.loseQuorum(t)
	output := c.sh(t, edit(t, manual(t, "Recover from a lost quorum", 1)[0], " --yes", " --no-pause --yes"))
	if plan, _, _ := strings.Cut(output, "Recovered "); !strings.Contains(plan, "warning: with --no-pause") {
		t.Fatal("the plan does not warn of the missing pause")
	}
	w.awaitProgress(t)
	c.wantNoPause(t)

	step(t, "PrintedCommandsFinishIt", func(t *testing.T) {
		c.sh(t, printedCommands(t, output))
		w.awaitProgress(t)
		c.wantNoPause(t)
	})
	step(t, "HelmStillOwnsTheRelease", func(t *testing.T) {
		c.awaitVoters(t, 3)
		c.underLoad(t, func() {
			c.sh(t, manual(t, "Scale", 2)[0])
			c.awaitVoters(t, 5)
		})
		c.wantNoPause(t)
	})
}

// survive causes a disaster under load, recovers from it, and finishes as the manual says. Afterwards, the old holder
// must know that its lease has ended, and an application whose sequence no backup knows must continue at its new start.
func (c *cluster) survive(t *testing.T, disaster func(*application), recovery func()) {
	checkChaos := c.chaos(t) // it would report a recovery as a violation
	name := path.Base(t.Name())
	w, holder, app := c.witness(t), c.hold(t), c.application(t, name)
	app.await(t, 6)

	disaster(app)
	checkChaos()
	recovery()
	c.awaitVoters(t, 3)
	app.awaitRefusals(t)
	finish := manual(t, "Finish a recovery", 3)
	for _, block := range finish[:2] {
		c.sh(t, edit(t, block, "invoice-numbers", name))
		app.awaitRefusals(t)
	}
	if output := c.sh(t, finish[2]); strings.Contains(output, "warning") || strings.Count(output, "resumed highwater-") != 3 {
		t.Fatal("resume warned, or did not resume three pods")
	}
	c.awaitVoters(t, 3)
	c.wantNoPause(t)

	w.awaitProgress(t)
	holder.lost(t)
	app.await(t, 20000)
}

// Kubernetes counts the pod of a dead machine as ready for about a minute.
func TestRecoveryJustAfterMachinesHaveDied(t *testing.T) {
	c := install(t, options{})
	w := c.witness(t)
	c.loseVolumes(t, "highwater-0", "highwater-1")
	if pods := c.pods(t); !ready(pods["highwater-0"]) || !ready(pods["highwater-1"]) {
		t.Fatal("Kubernetes has already noticed the dead machines")
	}
	c.sh(t, printedCommands(t, c.sh(t, manual(t, "Recover from a lost quorum", 1)[0])))
	w.awaitProgress(t)
}

// startEmpty restarts all pods on empty volumes, and waits until each has found the others and still forms no cluster.
func (c *cluster) startEmpty(t *testing.T) {
	c.loseVolumes(t, threePods...)
	for _, pod := range threePods {
		c.Repair(pod)
	}
	for _, pod := range threePods {
		testkit.Within(t, patience, pod+" to wait", func() error {
			time.Sleep(time.Second)
			_, err := c.try(t, "kubectl logs "+pod+" --tail=1 | grep -e '--formed forbids.*existing cluster.*existing cluster'")
			return err
		})
	}
}

// loseQuorum leaves only highwater-2 with its data.
func (c *cluster) loseQuorum(t *testing.T) {
	c.loseVolumes(t, "highwater-0", "highwater-1")
	c.Repair("highwater-0")
	c.Repair("highwater-1")
	c.awaitDown(t, "highwater-2")
}

// declineToResume skips finish-recovery, and answers no when the manual's last step asks in a terminal.
func (c *cluster) declineToResume(t *testing.T) {
	terminal, tty, err := pty.Open()
	must(t, err)
	defer terminal.Close()
	defer tty.Close()
	cmd := controlplane.Command("bash", "-c", manual(t, "Finish a recovery", 3)[2])
	cmd.Env, cmd.Stdin = c.env, tty
	c.withoutRestart(t, threePods, func() {
		p := start(t, cmd)
		p.AwaitOutput(t, "no recovery was finished", 1)
		p.AwaitOutput(t, "[y/N]", 1)
		fmt.Fprintln(terminal, "n")
		awaitExit(t, p, 1)
	})
	if !strings.Contains(c.sh(t, "kubectl set env statefulset/highwater --list"), "HIGHWATER_PAUSED=true") {
		t.Fatal("the variable was removed")
	}
}

// wantNoPause fails the test if a pod, or the next one, would start paused.
func (c *cluster) wantNoPause(t *testing.T) {
	t.Helper()
	paused := c.sh(t, `kubectl get statefulsets,pods -l app.kubernetes.io/component!=job -o `+
		`'jsonpath={..env[?(@.name=="HIGHWATER_PAUSED")].value}'`)
	if paused != "" {
		t.Fatalf("HIGHWATER_PAUSED is still set: %s", paused)
	}
}

// printedCommands returns the commands with which the recovery script ends.
func printedCommands(t *testing.T, output string) string {
	t.Helper()
	commands := strings.Join(regexp.MustCompile(`(?m)^ +kubectl .*$`).FindAllString(output, -1), "\n")
	if !strings.Contains(commands, "finish-recovery") || !strings.Contains(commands, "resume") {
		t.Fatalf("the script printed no commands to finish and resume, but %q", commands)
	}
	return commands
}
