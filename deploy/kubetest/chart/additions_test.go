//go:build kubernetes

package chart

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// The stand-in for the kubelet enforces no network policy and has no image of rclone. So the API server only admits the
// manifests that the manual adds to the chart, and this test compares them with what is running.
func TestManualsAdditionsFitTheChart(t *testing.T) {
	c := install(t, options{})
	restrictTheClusterPort(t, c)
	backUp(t, c)
	copyABackup(t, c)
}

// admit runs a block of the manual as a dry run on the server, and decodes the object that it would create.
func (c *cluster) admit(t *testing.T, block string, object any) {
	t.Helper()
	block = edit(t, block, " -f - ", " --dry-run=server --validate=strict --warnings-as-errors -o json -f - ")
	must(t, json.Unmarshal([]byte(c.sh(t, block)), object))
}

func restrictTheClusterPort(t *testing.T, c *cluster) {
	var policy networkingv1.NetworkPolicy
	c.admit(t, manual(t, "Restrict the cluster port", 1)[0], &policy)
	pods := func(selector *metav1.LabelSelector) string {
		return c.sh(t, "kubectl get pods -o 'jsonpath={.items[*].metadata.name}' -l "+metav1.FormatLabelSelector(selector))
	}
	const nodes = "highwater-0 highwater-1 highwater-2"
	if got := pods(&policy.Spec.PodSelector); got != nodes {
		t.Errorf("the policy applies to %q, want %q", got, nodes)
	}
	callers := map[int32]string{}
	for _, rule := range policy.Spec.Ingress {
		callers[rule.Ports[0].Port.IntVal] = "anyone"
		for _, peer := range rule.From {
			callers[rule.Ports[0].Port.IntVal] = pods(peer.PodSelector)
		}
	}
	for _, port := range c.podTemplate(t).Containers[0].Ports {
		want := map[string]string{"api": "anyone", "cluster": nodes}[port.Name]
		if got := callers[port.ContainerPort]; got != want {
			t.Errorf("the policy opens the port %s to %q, want %q", port.Name, got, want)
		}
	}
}

// copyABackup requires a backup on the volume.
func copyABackup(t *testing.T, c *cluster) {
	blocks := manual(t, "Copy a backup off its volume", 2)
	c.sh(t, "cd; touch rclone.conf\n"+blocks[0])
	var job batchv1.Job
	c.admit(t, blocks[1], &job)
	pod := job.Spec.Template.Spec
	// The namespace enforces its security level on pods, and not on Jobs.
	text, err := json.Marshal(corev1.Pod{
		TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Pod"}, ObjectMeta: metav1.ObjectMeta{Name: "copy"}, Spec: pod,
	})
	must(t, err)
	c.admit(t, "kubectl create -f - << 'EOF'\n"+string(text)+"\nEOF", new(corev1.Pod))

	if got, want := *pod.SecurityContext.RunAsUser, *c.podTemplate(t).SecurityContext.RunAsUser; got != want {
		t.Errorf("the Job runs as user %d, want %d, who owns the backup", got, want)
	}
	file := strings.TrimPrefix(pod.Containers[0].Args[1], pod.Containers[0].VolumeMounts[0].MountPath)
	c.sh(t, "highwater snapshot inspect "+filepath.Join(c.volume(t, pod.Volumes[0].PersistentVolumeClaim.ClaimName), file))
	c.sh(t, "kubectl get secret "+pod.Volumes[1].Secret.SecretName)
}
