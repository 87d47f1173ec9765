//go:build kubernetes

package chart

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/highwater/highwater/internal/testkit"
)

const listNodes = "kubectl exec highwater-0 -- highwater node list"

func TestPodsOutpaceDNSAndFollowTheirSecrets(t *testing.T) {
	c := install(t, options{defaultDelays: true})
	step(t, "EachPodIsReplaced", func(t *testing.T) {
		c.underLoad(t, func() {
			for _, pod := range threePods {
				c.replacePods(t, pod)
			}
		})
	})
	// There is no quorum until Kubernetes has started the new pods, which on a busy machine outlasts the default TTL.
	step(t, "TwoPodsAreReplacedAtOnce", func(t *testing.T) {
		c.underLoad(t, func() { c.replacePods(t, "highwater-0", "highwater-1") }, "--ttl=45s")
	})
	step(t, "AllPodsAreReplacedAtOnce", func(t *testing.T) { c.replacePods(t, threePods...) })
	step(t, "CommandsNeedNoDNS", func(t *testing.T) {
		c.withoutDNS(t, func() { c.wantNodeList(t, listNodes) })
	})
	step(t, "AdminKeyIsRotated", func(t *testing.T) {
		c.withoutRestart(t, threePods, func() { rotateAdminKey(t, c) })
	})
	// For about a minute, the Service keeps sending clients to the dead machine.
	step(t, "AMachineIsLost", func(t *testing.T) {
		c.underLoad(t, func() { loseMachine(t, c) })
	})
}

// readyAfterStart is how soon Kubernetes must count a replaced pod as ready: 5 s for the node, 3 s for the periods of two
// probes, 1 s because its timestamps are rounded, and the rest for a busy machine. Waiting for DNS would take up to 30 s.
const readyAfterStart = 15 * time.Second

// replacePods deletes pods, and requires that their successors are ready in time, at other addresses.
func (c *cluster) replacePods(t *testing.T, names ...string) {
	t.Helper()
	old := c.pods(t)
	c.sh(t, "kubectl delete pod "+strings.Join(names, " "))
	c.awaitVoters(t, 3)
	for _, name := range names {
		if ip := c.pods(t)[name].Status.PodIP; ip == old[name].Status.PodIP {
			t.Errorf("%s still has the address %s, want another", name, ip)
		}
	}
	c.wantQuickStart(t, "default", names...)
}

func (c *cluster) wantQuickStart(t *testing.T, namespace string, names ...string) {
	t.Helper()
	for _, name := range names {
		var pod corev1.Pod
		must(t, c.Get("/api/v1/namespaces/"+namespace+"/pods/"+name, &pod))
		took := readySince(&pod).Sub(pod.Status.ContainerStatuses[0].State.Running.StartedAt.Time)
		t.Logf("%s was ready %v after its start", name, took)
		if !ready(&pod) || took > readyAfterStart {
			t.Errorf("want it ready within %v", readyAfterStart)
		}
	}
}

func (c *cluster) wantNodeList(t *testing.T, command string) {
	t.Helper()
	if list := c.sh(t, command); strings.Count(list, "follower") != 2 {
		t.Fatal("the list does not have two followers")
	}
}

// withoutDNS runs do while no query gets a response, as happens to some while a machine with a DNS pod is down.
func (c *cluster) withoutDNS(t *testing.T, do func()) {
	t.Helper()
	c.sh(t, `kubectl -n kube-system scale deployment/coredns --replicas=0
		kubectl -n kube-system wait pods -l app=coredns --for=delete --timeout=5m`)
	do()
	c.sh(t, `kubectl -n kube-system scale deployment/coredns --replicas=2
		kubectl -n kube-system rollout status deployment/coredns --timeout=5m`)
	c.AwaitDNS()
}

func rotateAdminKey(t *testing.T, c *cluster) {
	firstLine := func(file string) string {
		text, err := os.ReadFile(c.secret(file))
		must(t, err)
		line, _, _ := strings.Cut(string(text), "\n")
		return line
	}
	blocks, old := manual(t, "Rotate the chart's API key", 2), firstLine("keys/admin")
	c.sh(t, blocks[0])
	c.awaitEveryPod(t, firstLine("new-admin"), "/v1/cluster", http.StatusOK)
	c.wantNodeList(t, listNodes)
	c.sh(t, blocks[1])
	c.refused(t, "set +e\n"+blocks[1], "new-admin") // pasted twice, it must not delete the key
	c.wantNodeList(t, listNodes)
	backUp(t, c) // a Job has the new key at once
	c.awaitEveryPod(t, old, "/v1/cluster", http.StatusUnauthorized)
	c.wantNodeList(t, listNodes)
}

// A node takes its limit from the pod's cgroup, and refuses new state before the kernel would kill it.
func TestFullNodesStayWithinTheirMemoryLimit(t *testing.T) {
	c := newCluster(t, options{})
	c.sh(t, edit(t, manual(t, "Install", 1)[0], "--wait", "--wait --set resources.limits.memory=256Mi,resources.requests.memory=256Mi"))
	c.connect(t)
	c.awaitVoters(t, 3)
	c.withoutRestart(t, threePods, func() {
		h, batches := c.hold(t), 0
		metadata := fmt.Sprintf(`{"x":%q}`, strings.Repeat("x", 4000))
		testkit.Within(t, patience, "a refusal for lack of memory", func() error {
			batches++
			operations := make([]string, 200)
			for i := range operations {
				operations[i] = fmt.Sprintf(`{"op":"acquire","resource":"%d/%d","holder":"h","ttl_ms":3600000,"metadata":%s}`, batches, i, metadata)
			}
			var results json.RawMessage
			err := c.call("POST", "/v1/batch", `{"operations":[`+strings.Join(operations, ",")+`]}`, &results)
			if strings.Contains(string(results), "memory limit") {
				return nil
			}
			return fmt.Errorf("batch %d returned %.200s, %v", batches, results, err)
		})
		c.awaitVoters(t, 3)
		h.kept(t)
	})
}
