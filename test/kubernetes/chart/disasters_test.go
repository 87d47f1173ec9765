//go:build kubernetes

package chart

import (
	"fmt"
	"path"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/creack/pty"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/test/kubernetes/chart/nodes"
	"github.com/highwater/highwater/test/kubernetes/controlplane"
)

// recovery returns a block of the manual that ends with the script. The command confirms its plan, has no guard, and
// names the sequence that has the name of the test.
func recovery(t *testing.T, heading string) string {
	t.Helper()
	const example = " --guard postgres://db/shop --sequence invoice-numbers=20000"
	return edit(t, strings.TrimSpace(manual(t, heading, 1)[0]), example, " --yes"+sequenceFlag(t))
}

func sequenceFlag(t *testing.T) string { return " --sequence " + path.Base(t.Name()) + "=20000" }

func TestDisastersRepeatNothing(t *testing.T) {
	c := install(t, options{})
	c.witness(t) // compares tokens across all subtests
	step(t, "LostQuorum", func(t *testing.T) {
		script := recovery(t, "Recover from a lost quorum")
		c.withoutRestart(t, threePods, func() { c.refused(t, script, "has a quorum, according to") })
		c.survive(t, func() { c.loseQuorum(t) }, func(app *application) {
			c.declineToResume(t, edit(t, script, " --resume", ""))
			app.awaitRefusals(t)
			c.refused(t, script+" --guard file:/missing", "--guard file:/missing")
			c.refused(t, script+" --without-backup", "comes from another source")
			app.awaitRefusals(t)
			c.withoutRestart(t, threePods, func() { c.sh(t, script) })
		})
	})
	step(t, "AllVolumesLost", func(t *testing.T) {
		script := recovery(t, "Rebuild from a backup")
		backUp(t, c)
		c.survive(t, func() { c.loseVolumes(t, threePods...) }, func(app *application) {
			c.refused(t, edit(t, script, sequenceFlag(t), ""), "could repeat values", "AllVolumesLost")
			app.awaitRefusals(t)
			c.withoutRestart(t, threePods, func() { c.sh(t, script) })
		})
	})
	step(t, "NoBackup", func(t *testing.T) {
		c.survive(t, func() {
			c.loseVolumes(t, threePods...)
			for _, pod := range threePods {
				c.Repair(pod)
			}
			c.awaitEmptyPods(t)
		}, func(*application) { c.sh(t, recovery(t, "Rebuild without a backup")) })
	})
	step(t, "BackupInAFile", func(t *testing.T) {
		backUp(t, c)
		file := filepath.Join(c.volume(t, "backups"), "highwater-daily")
		c.survive(t, func() {
			c.sh(t, manual(t, "Uninstall", 1)[0]+"kubectl delete pvc data-highwater-{0,1,2}")
			c.sh(t, "kubectl wait configmap/highwater-formed --for=delete --timeout=1m")
		}, func(*application) { c.sh(t, edit(t, recovery(t, "Rebuild in a new namespace"), "./FILE", file)) })
	})
}

func TestRecoveryKeepsWhatOnlyMemoryHas(t *testing.T) {
	c := install(t, options{})
	const sequence, rebuild = "/v1/sequences/orders", "deploy/helm/recover highwater default --yes --from-backup ~/backup"
	c.sh(t, "kubectl exec highwater-0 -- highwater snapshot save - > ~/old; cp ~/old ~/backup")
	must(t, c.call("PUT", sequence, `{"start":1000}`, nil))
	must(t, c.call("POST", sequence, "{}", nil))
	for _, pod := range threePods {
		c.sh(t, "rm -r "+c.volume(t, "data-"+pod)+"/*")
	}
	for _, pod := range threePods {
		c.awaitDown(t, pod)
	}
	c.withoutRestart(t, threePods, func() { c.refused(t, rebuild, "disappeared in highwater-0, highwater-1, highwater-2") })

	save := manual(t, "Save a pod whose files have disappeared", 2)
	c.sh(t, "cd\n"+save[0]+"cp highwater-0.backup backup\n"+edit(t, save[1], "highwater-0", "highwater-{0,1,2}"))
	if output := c.sh(t, rebuild); !strings.Contains(output, `"frozen":["orders"]`) {
		t.Fatal("the new cluster lacks the sequence that only the pods' memory had")
	}
	c.refused(t, "cp ~/old ~/backup; "+rebuild+" --resume --sequence orders=20000", "comes from another source")
	guard, mark := c.guardWithAHighMark(t)
	c.sh(t, "cp ~/highwater-0.backup ~/backup; "+rebuild+" --resume --sequence orders=20000 --guard "+guard)
	c.awaitVoters(t, 3)
	if token := c.grant(t); token <= mark {
		t.Fatalf("got the token %d, want one above the guard's mark %d", token, mark)
	}
}

func recoverWithoutPause(t *testing.T, c *cluster) {
	w := c.witness(t)
	c.loseQuorum(t)
	output := c.sh(t, "deploy/helm/recover highwater default --no-pause --yes")
	if plan, _, _ := strings.Cut(output, "Recovered "); !strings.Contains(plan, "warning: with --no-pause") {
		t.Fatal("the plan does not warn of the missing pause")
	}
	w.awaitProgress(t)
	c.awaitVoters(t, 3)
}

// survive causes a disaster under load, and recovers from it. Afterwards, the old holder must know that its lease has
// ended, and an application whose sequence no backup knows must continue at its new start.
func (c *cluster) survive(t *testing.T, disaster func(), remedy func(*application)) {
	checkChaos := c.chaos(t) // it would report a recovery as a violation
	w, holder, app := c.witness(t), c.hold(t), c.application(t, path.Base(t.Name()))
	app.await(t, 6)

	disaster()
	checkChaos()
	remedy(app)
	c.awaitVoters(t, 3)

	w.awaitProgress(t)
	holder.lost(t)
	app.await(t, 20000)
}

// Kubernetes counts the pod of a dead machine as ready for about a minute.
func TestRecoveryJustAfterMachinesHaveDied(t *testing.T) {
	c := install(t, options{defaultDelays: true})
	w := c.witness(t)
	c.loseVolumes(t, "highwater-0", "highwater-1")
	if pods := c.pods(t); !ready(pods["highwater-0"]) || !ready(pods["highwater-1"]) {
		t.Fatal("Kubernetes has already noticed the dead machines")
	}
	// The script leaves the cluster paused, and it can be finished without the script.
	c.sh(t, `deploy/helm/recover highwater default --yes
		kubectl exec highwater-0 -- highwater finish-recovery --yes
		kubectl exec highwater-0 -- highwater resume --endpoints `+endpoint)
	w.awaitProgress(t)
	c.awaitVoters(t, 3)
}

// guardWithAHighMark starts a Redis server that pods can reach. No cluster gets to its mark within an hour.
func (c *cluster) guardWithAHighMark(t *testing.T) (target string, mark int64) {
	port := fmt.Sprint(testkit.FreePort(t))
	start(t, controlplane.Command("redis-server", "--bind", nodes.Gateway, "--port", port, "--protected-mode", "no",
		"--dir", t.TempDir(), "--appendonly", "yes", "--appendfsync", "always")).AwaitOutput(t, "Ready to accept", 1)
	target, mark = "redis://"+nodes.Gateway+":"+port, time.Now().Add(time.Hour).Unix()<<18
	c.sh(t, fmt.Sprintf("highwater fence install %s; redis-cli -e -u %[1]s FCALL fence_enter 1 {a}:fence %d worker", target, mark))
	return target, mark
}

// grant returns the token of a new lease.
func (c *cluster) grant(t *testing.T) int64 {
	var got struct{ Token int64 }
	testkit.Within(t, patience, "a grant", func() error {
		return c.call("POST", "/v1/leases/probe", `{"holder":"probe","ttl_ms":1000}`, &got)
	})
	return got.Token
}

// loseQuorum leaves only highwater-2 with its data.
func (c *cluster) loseQuorum(t *testing.T) {
	c.loseVolumes(t, "highwater-0", "highwater-1")
	c.Repair("highwater-0")
	c.Repair("highwater-1")
	c.awaitDown(t, "highwater-2")
}

// declineToResume runs the script in a terminal, and answers no to its last question.
func (c *cluster) declineToResume(t *testing.T, script string) {
	terminal, tty, err := pty.Open()
	must(t, err)
	defer terminal.Close()
	defer tty.Close()
	cmd := controlplane.Command("bash", "-c", script)
	cmd.Dir, cmd.Env, cmd.Stdin = root, c.env, tty
	p := start(t, cmd)
	fmt.Fprintln(terminal, "n")
	p.AwaitOutput(t, "may resume? [y/N]", 1)
	awaitExit(t, p, 1)
	t.Log(p.Output)
}
