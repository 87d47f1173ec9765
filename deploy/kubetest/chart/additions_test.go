//go:build kubernetes

package chart

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/highwater/highwater/deploy/kubetest/chart/nodes"
	"github.com/highwater/highwater/deploy/kubetest/controlplane"
	"github.com/highwater/highwater/internal/testkit"
)

func TestManualsAdditionsFitTheChart(t *testing.T) {
	c := install(t, options{images: []nodes.Image{
		nodes.ImageOf(t, "rclone/rclone:1.68", rclone, nodes.ImageConfig{Entrypoint: []string{"/bin/rclone"}}),
	}})
	step(t, "RestrictTheClusterPort", func(t *testing.T) { restrictTheClusterPort(t, c) })
	step(t, "CopyABackup", func(t *testing.T) {
		backUp(t, c)
		copyABackup(t, c)
	})
}

const rclone = "/var/cache/highwater/s3/bin/rclone"

// admit runs a block of the manual as a dry run on the server, and decodes the object that it would create.
func (c *cluster) admit(t *testing.T, block string, object any) {
	t.Helper()
	block = edit(t, block, " -f - ", " --dry-run=server --validate=strict --warnings-as-errors -o json -f - ")
	must(t, json.Unmarshal([]byte(c.sh(t, block)), object))
}

// The nodes enforce no network policy. So the API server only admits the manual's, and this compares it with the pods.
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
	offsite, addr := t.TempDir(), fmt.Sprint(nodes.Gateway, ":", testkit.FreePort(t))
	start(t, controlplane.Command(rclone, "serve", "webdav", offsite, "--addr="+addr, "--config=")).AwaitOutput(t, "started on", 1)
	c.sh(t, fmt.Sprintf("cd; printf '[offsite]\\ntype = webdav\\nurl = http://%s\\n' > rclone.conf\n", addr)+blocks[0])
	job := strings.Fields(c.sh(t, blocks[1]))[0]
	c.sh(t, "kubectl wait "+job+" --for=condition=Complete --timeout=5m")
	c.sh(t, fmt.Sprintf(`copy=$(echo %s/BUCKET/copy-backup-*); cmp "$copy" %s/highwater-daily; highwater snapshot inspect "$copy"`,
		offsite, c.volume(t, "backups")))
}
