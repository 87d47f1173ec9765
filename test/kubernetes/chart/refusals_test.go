//go:build kubernetes

package chart

import (
	"fmt"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/version"
)

// changeNoPod is an upgrade that leaves the nodes' pod template as it is.
const changeNoPod = "helm upgrade highwater deploy/helm/highwater --reuse-values --set-string jobPodAnnotations.run=$RANDOM"

var refusalsAndHooks = []procedure{
	{"PodDownLeavesNoReleaseStuck", func(t *testing.T, c *cluster) { c.underLoad(t, func() { podDownLeavesNoReleaseStuck(t, c) }) }},
	{"RollbackAfterARefusedFixIsGood", func(t *testing.T, c *cluster) { c.underLoad(t, func() { rollbackAfterARefusedFixIsGood(t, c) }) }},
	{"JobsCanOptOutOfAMesh", jobsCanOptOutOfAMesh},
}

func TestRefusalsAndHooksInHelm3(t *testing.T) {
	install(t, options{helm3: true}).follow(t, testkit.Sample(t, 1, refusalsAndHooks))
}

func TestRefusalsAndHooksInHelm4(t *testing.T) {
	install(t, options{}).follow(t, refusalsAndHooks)
}

func podDownLeavesNoReleaseStuck(t *testing.T, c *cluster) {
	atomic := " --rollback-on-failure"
	if c.helm3 {
		atomic = " --atomic"
	}
	c.sh(t, changeNoPod) // a revision to roll back from
	before, _ := c.revision(t)
	c.Break("highwater-0")
	c.awaitDown(t, "highwater-0")
	c.withoutRestart(t, threePods[1:], func() {
		c.refused(t, strings.TrimSpace(manual(t, "Upgrade", 1)[0])+atomic, "could lose the quorum", "highwater-0")
		if after, status := c.revision(t); after != before || status != "deployed" {
			t.Fatalf("after a refusal, revision %d is %s", after, status)
		}
		c.sh(t, "helm rollback highwater")

		// This upgrade is allowed, but times out waiting for the pod. So does the rollback that follows.
		c.refused(t, changeNoPod+atomic+" --timeout=40s", "rolling back")
		c.sh(t, changeNoPod)
	})
	c.Repair("highwater-0")
	c.awaitVoters(t, 3)
}

func rollbackAfterARefusedFixIsGood(t *testing.T, c *cluster) {
	scale, upgrade := manual(t, "Scale", 2), manual(t, "Upgrade", 1)[0]
	c.sh(t, scale[0])
	c.awaitVoters(t, 5)
	c.sh(t, edit(t, upgrade, "NEW_TAG --wait", "missing"))
	bad, _ := c.revision(t)
	testkit.Within(t, patience, "the bad upgrade", func() error {
		if pod := c.pods(t)["highwater-4"]; pod == nil || !strings.HasSuffix(pod.Spec.Containers[0].Image, ":missing") {
			return fmt.Errorf("the bad upgrade has not reached highwater-4")
		}
		return nil
	})
	c.Break("highwater-0")
	c.awaitDown(t, "highwater-0")
	c.refused(t, upgrade, "could lose the quorum", "highwater-0")
	c.refused(t, scale[1], "could lose the quorum", "highwater-0")
	c.Repair("highwater-0")
	c.sh(t, "kubectl wait pod/highwater-0 --for=condition=Ready --timeout=5m")

	c.sh(t, edit(t, manual(t, "Roll back", 1)[0], "REVISION", ""))
	c.awaitVoters(t, 5)
	c.wantImage(t, version.Number)

	// The hook of a rollback to the bad revision cannot start, which leaves the release pending.
	good, _ := c.revision(t)
	c.refused(t, fmt.Sprintf("helm rollback highwater %d --timeout=5s", bad))
	c.refused(t, changeNoPod, "another operation")
	c.sh(t, fmt.Sprintf("helm rollback highwater %d --no-hooks", good))

	c.sh(t, scale[1])
	c.awaitVoters(t, 3)
}

// No mesh runs here, so this checks the labels and annotations of the pods that a mesh's webhook would see.
func jobsCanOptOutOfAMesh(t *testing.T, c *cluster) {
	scale, backup := manual(t, "Scale", 2), manual(t, "Back up", 2)
	c.sh(t, `helm upgrade highwater deploy/helm/highwater --reuse-values \
		--set-string 'jobPodLabels.sidecar\.istio\.io/inject=false,jobPodAnnotations.linkerd\.io/inject=disabled'`)
	earlier := len(c.Scheduled())
	three, _ := c.revision(t)
	for _, down := range []string{scale[1], fmt.Sprintf("helm rollback highwater %d --wait", three)} {
		c.sh(t, edit(t, scale[0], "replicas=5", "replicas=4"))
		c.awaitVoters(t, 4)
		c.sh(t, down)
		c.awaitVoters(t, 3)
	}
	c.sh(t, backup[0]+backup[1])

	optedOut := map[string]bool{}
	for _, pod := range c.Scheduled()[earlier:] {
		optedOut[pod.Labels["job-name"]] = pod.Labels["sidecar.istio.io/inject"] == "false" &&
			pod.Annotations["linkerd.io/inject"] == "disabled"
	}
	for _, job := range []string{
		"highwater-pre-upgrade", "highwater-post-upgrade", "highwater-pre-rollback", "highwater-post-rollback", "backup-now",
	} {
		if !optedOut[job] {
			t.Errorf("the Job %s did not run, or did not opt out", job)
		}
	}
}
