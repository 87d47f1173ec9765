//go:build kubernetes

package chart

import (
	"fmt"
	"net"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/test/kubernetes/chart/nodes"
	"github.com/highwater/highwater/test/kubernetes/controlplane"
)

func TestManualsAdditionsFitTheChart(t *testing.T) {
	c := install(t, options{defaultDelays: true, images: []nodes.Image{
		nodes.ImageOf(t, "rclone/rclone:1.68", rclone, nodes.ImageConfig{Entrypoint: []string{"/bin/rclone"}}),
	}})
	step(t, "RestrictTheClusterPort", func(t *testing.T) { restrictTheClusterPort(t, c) })
	step(t, "CopyABackup", func(t *testing.T) {
		backUp(t, c)
		copyABackup(t, c)
	})
}

const rclone = "/var/cache/highwater/s3/bin/rclone"

// restrictTheClusterPort requires that the policies close the port to others, but let the nodes reach their own Services
// and the API server.
func restrictTheClusterPort(t *testing.T, c *cluster) {
	server, err := url.Parse(c.Servers[0].URL)
	must(t, err)
	policies := manual(t, "Restrict the cluster port", 2)
	c.sh(t, policies[0]+edit(t, policies[1], "6443", server.Port()))
	addr := c.pods(t)["highwater-0"].Status.PodIP + ":8401"
	connect := func() error {
		conn, err := net.DialTimeout("tcp", addr, 2*time.Second)
		if err == nil {
			conn.Close()
		}
		return err
	}
	must(t, connect())
	c.EnforcePolicy(t, "highwater")
	c.EnforcePolicy(t, "highwater-egress")
	c.sh(t, "kubectl delete configmap highwater-formed")
	c.awaitRecord(t)
	if connect() == nil {
		t.Errorf("the policy admits a connection to %s from outside the pods", addr)
	}
	c.underLoad(t, func() {
		c.replacePods(t, "highwater-0")
		for i, block := range manual(t, "Scale", 2) {
			c.sh(t, block)
			c.awaitVoters(t, 5-2*i)
		}
	})
	c.refused(t, "kubectl get service highwater-3", "NotFound")
	c.replacePods(t, threePods...)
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
