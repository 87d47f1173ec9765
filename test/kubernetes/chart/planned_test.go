//go:build kubernetes

package chart

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/test/kubernetes/controlplane"
)

func TestPlannedWorkCostsNoLease(t *testing.T) {
	c := install(t, options{})
	for _, p := range []procedure{
		{"Scale", scale}, {"Drain", drain}, {"ReplaceVolume", replaceVolume}, {"RepairPod", repairPod},
		{"GrowVolumes", growVolumes}, {"BackUp", backUp}, {"Scrape", scrape}, {"LoseMachineAndVolume", loseMachineAndVolume},
	} {
		step(t, p.name, func(t *testing.T) {
			c.underLoad(t, func() {
				p.run(t, c)
				c.awaitVoters(t, 3)
			})
		})
	}
}

func scale(t *testing.T, c *cluster) {
	blocks := manual(t, "Scale", 2)
	c.withoutRestart(t, threePods, func() {
		for range 2 { // the second round finds the volumes of the removed nodes
			c.sh(t, blocks[0])
			c.awaitVoters(t, 5)
			testkit.Within(t, patience, "the transfer", func() error { // so that the leader is removed
				return c.call("POST", "/v1/cluster/leader", `{"node":"highwater-4"}`, nil)
			})
			c.awaitVoters(t, 5)
			c.sh(t, blocks[1])
			c.awaitVoters(t, 3)
		}
	})
}

func drain(t *testing.T, c *cluster) {
	var status struct{ Leader string }
	must(t, c.call("GET", "/v1/cluster", "", &status))
	blocks, node := manual(t, "Drain a node", 2), c.pods(t)[status.Leader].Spec.NodeName

	other := threePods[(slices.Index(threePods, status.Leader)+1)%3]
	c.Break(other)
	c.awaitDown(t, other)
	c.sh(t, "kubectl wait pdb/highwater --for=jsonpath={.status.disruptionsAllowed}=0")
	c.refused(t, edit(t, blocks[0], "NODE", node+" --timeout=5s"), "disruption budget")
	c.Repair(other)

	c.sh(t, edit(t, blocks[0], "NODE", node))
	if pod := c.pods(t)[status.Leader]; !ready(pod) || pod.Spec.NodeName == node {
		t.Fatalf("%s is not ready on another node", status.Leader)
	}
	c.sh(t, edit(t, blocks[1], "NODE", node))
}

func replaceVolume(t *testing.T, c *cluster) {
	blocks, old := manual(t, "Replace a lost volume", 3)[1:], c.volume(t, "data-highwater-2")
	c.withoutRestart(t, threePods[:2], func() {
		c.sh(t, blocks[0])
		poll(t, "the node's advice", func() error {
			_, err := c.try(t, "kubectl logs highwater-2 | grep 'highwater node remove highwater-2'")
			return err
		})
		if ready(c.pods(t)["highwater-2"]) || c.volume(t, "data-highwater-2") == old {
			t.Fatal("highwater-2 is ready, or has its old volume")
		}
		stop := c.checkThatReadyMeansVoter(t, "highwater-2")
		c.sh(t, blocks[1])
		stop()
	})
}

func loseMachine(t *testing.T, c *cluster) {
	node := c.LoseMachine("highwater-2")
	c.awaitDown(t, "highwater-2")
	c.sh(t, edit(t, manual(t, "Replace a lost volume", 3)[0], "NODE", node))
	c.awaitVoters(t, 3)
}

// loseMachineAndVolume begins with the command that hangs, as an operator might.
func loseMachineAndVolume(t *testing.T, c *cluster) {
	blocks, node := manual(t, "Replace a lost volume", 3), c.LoseMachine("highwater-2")
	c.awaitDown(t, "highwater-2")
	c.withoutRestart(t, threePods[:2], func() {
		deletion := controlplane.Command("bash", "-c", blocks[1])
		deletion.Env = c.env
		hanging := start(t, deletion)
		hanging.AwaitOutput(t, "deleted", 2)
		c.refused(t, "kubectl wait pod/highwater-2 --for=delete --timeout=5s", "timed out")
		c.sh(t, edit(t, blocks[0], "NODE", node))
		awaitExit(t, hanging, 0)
		c.sh(t, blocks[2])
	})
}

// checkThatReadyMeansVoter probes a joining pod much more often than Kubernetes does. A rollout relies on readiness
// alone: before 1.34, it ignores minReadySeconds for this chart. The returned function waits for the result.
func (c *cluster) checkThatReadyMeansVoter(t *testing.T, pod string) (wait func()) {
	url, result := podURL(c.pods(t)[pod])+"/readyz", make(chan error, 1)
	go func() {
		for c.request("", http.MethodGet, url, "", nil) != nil && t.Context().Err() == nil {
			time.Sleep(50 * time.Millisecond)
		}
		members, err := c.members()
		if !slices.ContainsFunc(members, func(m member) bool { return m.ID == pod && m.votes() }) {
			err = fmt.Errorf("%s is ready before it votes: %+v, error %v", pod, members, err)
		}
		result <- err
	}()
	return func() {
		select {
		case err := <-result:
			must(t, err)
		case <-time.After(patience):
			t.Fatalf("%s never became ready", pod)
		}
	}
}

func repairPod(t *testing.T, c *cluster) {
	blocks := manual(t, "Repair a pod with an upgrade", 2)
	c.Break("highwater-0")
	c.awaitDown(t, "highwater-0")
	c.withoutRestart(t, threePods[1:], func() {
		c.sh(t, blocks[0])
		c.awaitVoters(t, 3)
	})
	c.sh(t, blocks[1])
	for name, pod := range c.pods(t) {
		if limit := pod.Spec.Containers[0].Resources.Limits.Memory(); limit.String() != "4Gi" {
			t.Fatalf("%s has the memory limit %s", name, limit)
		}
	}
}

func growVolumes(t *testing.T, c *cluster) {
	c.withoutRestart(t, threePods, func() {
		c.sh(t, manual(t, "Grow the volumes", 1)[0])
		c.sh(t, "kubectl rollout status statefulset highwater")
	})
	c.awaitRecord(t) // by the new StatefulSet
	size := "kubectl get statefulset highwater -o 'jsonpath={.spec.volumeClaimTemplates[0].spec.resources.requests.storage}'"
	if got := c.sh(t, size); got != "20Gi" {
		t.Fatalf("new volumes get %s", got)
	}
}

func backUp(t *testing.T, c *cluster) {
	c.sh(t, strings.Join(manual(t, "Back up", 2), ""))
	c.sh(t, "highwater snapshot inspect "+filepath.Join(c.volume(t, "backups"), "highwater-daily"))
}

// scrape does what the Prometheus Operator would do with the PodMonitor.
func scrape(t *testing.T, c *cluster) {
	c.Apply(t, `
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: podmonitors.monitoring.coreos.com}
spec:
  group: monitoring.coreos.com
  scope: Namespaced
  names: {kind: PodMonitor, plural: podmonitors}
  versions:
    - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}
`)
	c.sh(t, `kubectl wait crd/podmonitors.monitoring.coreos.com --for=condition=Established
		helm upgrade highwater deploy/helm/highwater --reuse-values --set podMonitor.enabled=true`)
	monitor := func(template string) string {
		return c.Kubectl(t, "get", "podmonitor/highwater", "--template="+template)
	}
	endpoint := func(template string) string {
		return monitor("{{range .spec.podMetricsEndpoints}}" + template + "{{end}}")
	}
	secret := func(ref string) string {
		name, key, _ := strings.Cut(endpoint("{{"+ref+".name}} {{"+ref+".key}}"), " ")
		return c.Kubectl(t, "get", "secret/"+name, fmt.Sprintf("--template={{index .data %q | base64decode}}", key))
	}
	client := httpsClient([]byte(secret(".tlsConfig.ca.secret")), endpoint("{{.tlsConfig.serverName}}"))
	scraper := &cluster{client: client}
	key, selector := secret(".authorization.credentials"), monitor("{{range $k, $v := .spec.selector.matchLabels}}{{$k}}={{$v}},{{end}}")
	targets := strings.Fields(c.Kubectl(t, "get", "pods", "--selector="+strings.TrimSuffix(selector, ","),
		"--output=jsonpath="+endpoint(`{range .items[*]}{{.scheme}}://{.status.podIP}:`+
			`{.spec.containers[0].ports[?(@.name=="{{.port}}")].containerPort}{{.path}} {end}`)))
	if len(targets) != 3 {
		t.Fatalf("the targets are %v", targets)
	}
	for _, url := range targets {
		must(t, scraper.request(key, "GET", url, "", nil))
		wantStatus(t, scraper.request("", "GET", url, "", nil), "401")
	}

	rules, err := os.ReadFile(filepath.Join(root, "docs/prometheus/alerts.yml"))
	must(t, err)
	job := endpoint(`{{range .relabelings}}{{if eq .targetLabel "job"}}{{.replacement}}{{end}}{{end}}`)
	nodeRules, _, _ := strings.Cut(string(rules), "- name: highwater-proxy")
	patterns := regexp.MustCompile(`job=~"(.*?)"`).FindAllStringSubmatch(nodeRules, -1)
	if len(patterns) == 0 {
		t.Fatal("no alert selects a job")
	}
	for _, pattern := range patterns {
		if !regexp.MustCompile("^(" + pattern[1] + ")$").MatchString(job) {
			t.Fatalf("the job %s does not match the alerts' %s", job, pattern[0])
		}
	}
}
