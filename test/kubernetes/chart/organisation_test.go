//go:build kubernetes

package chart

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/test/kubernetes/chart/nodes"
)

// kuberc has the defaults that Kubernetes suggests, and others that would hide objects, or change what a call does.
const kuberc = `
apiVersion: kubectl.config.k8s.io/v1beta1
kind: Preference
defaults:
  - {command: apply, options: [{name: server-side, default: "true"}, {name: dry-run, default: server}]}
  - {command: delete, options: [{name: interactive, default: "true"}, {name: dry-run, default: server}]}
  - {command: get, options: [{name: output, default: wide}, {name: all-namespaces, default: "true"}, {name: selector, default: team=other}]}
  - {command: create, options: [{name: dry-run, default: client}]}
  - {command: patch, options: [{name: type, default: json}, {name: dry-run, default: server}]}
  - {command: exec, options: [{name: tty, default: "true"}, {name: stdin, default: "true"}]}
`

// onCall prefixes a command of an operator who has that kuberc, and only the manual's Role.
const onCall = "KUBERC=~/kuberc KUBECONFIG=~/on-call "

// serviceWithoutSelector leads to a port of the test's process, as a database operator's leads to the primary.
const serviceWithoutSelector = `
apiVersion: v1
kind: Service
metadata: {name: db}
spec: {ports: [{port: 5432}]}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: db, labels: {kubernetes.io/service-name: db}}
addressType: IPv4
ports: [{name: "", port: %d}]
endpoints: [{addresses: [%s]}]
`

// The volumes are local, and the operator is onCall. Each step needs the steps before it.
func TestRecoveryFitsAnOrganisationsCluster(t *testing.T) {
	c := newCluster(t, options{})
	c.DefaultToLocalVolumes()
	c.sh(t, manual(t, "Install", 1)[0])
	c.connect(t)
	c.awaitVoters(t, 3)
	c.witness(t)
	app := c.application(t, "invoices")
	app.await(t, 6)

	must(t, os.WriteFile(filepath.Join(c.home, "kuberc"), []byte(kuberc), 0o644))
	role := testkit.BlockWith(t, "docs/operate/kubernetes-recovery.md", "yaml", "kind: Role")
	c.sh(t, `kubectl create rolebinding on-call --role=highwater-recovery --user=on-call
		kubectl config view --raw --flatten -o json | jq '.users[0].user.as = "on-call"' > ~/on-call`)
	const command = onCall + recoverRelease + " --yes"

	step(t, "RoleLacksAPermission", func(t *testing.T) {
		c.Apply(t, edit(t, role, "[get, list, create, delete]", "[list, create, delete]"))
		if output, err := c.try(t, command); err == nil || !strings.Contains(output, `cannot get resource "pods"`) || strings.Contains(output, "pods/exec") {
			t.Fatal("without permission to get pods, the command must fail, and ask for no other permission")
		}
		c.Apply(t, role)
	})
	step(t, "RescueDirIsAFile", func(t *testing.T) {
		c.loseFiles(t)
		c.withoutRestart(t, threePods, func() {
			output, err := c.try(t, command+" --rescue-dir ~/kuberc")
			if err == nil || !strings.Contains(output, "cannot save a backup in "+c.home+"/kuberc") || strings.Contains(output, "delete") {
				t.Fatal("the command must blame the directory, and advise no deletion")
			}
		})
	})
	step(t, "FinishedByHand", func(t *testing.T) {
		c.refused(t, command+" --rescue-dir ~/rescued --sequence invoices=20000", "stays paused")
		c.sh(t, "kubectl exec highwater-0 -- highwater finish-recovery --yes --resume --sequence invoices=20000 --endpoints "+endpoint)
		app.await(t, 20000)
		c.awaitVoters(t, 3)
	})
	step(t, "MachinesAreLostWithTheirVolumes", func(t *testing.T) {
		c.sh(t, "kubectl delete node "+c.LoseMachine("highwater-0")+" "+c.LoseMachine("highwater-1")+`
			kubectl delete pod highwater-{0,1} --force
			kubectl wait pod/highwater-{0,1} --for=create`)
		c.AwaitDNS()
		c.refused(t, command+" --wait 15s", "did not start with data-highwater-0", "no machine too: data-highwater-1")
		c.sh(t, "kubectl delete pvc/data-highwater-{0,1} pod/highwater-{0,1}")
	})
	step(t, "UsedStartIsRefused", func(t *testing.T) {
		c.refused(t, command+" --resume --sequence invoices=20000", "may have resumed that sequence at 20000")
		c.sh(t, command+" --resume --sequence invoices=30000")
		app.await(t, 30000)
	})
	rebuild := command + " --from-backup backups/large --resume --sequence invoices=40000"
	step(t, "LargeBackupOverASlowLink", func(t *testing.T) {
		c.saveLargeBackup(t)
		c.loseVolumes(t, threePods...)
		c.awaitEmptyPods(t)
		c.sh(t, "jq '.clusters[0].cluster.server = \""+c.slowLink(t)+"\"' ~/on-call > ~/slow")
		c.sh(t, edit(t, rebuild, "~/on-call", "~/slow")+" --dry-run")
	})
	var mark int64
	step(t, "GuardThatOnlyTheClusterReaches", func(t *testing.T) {
		mark = c.guardInTheCluster(t)
		c.refused(t, rebuild+" --guard postgres://app@db.invalid/shop", "run highwater fence floor in a pod")
		if output := c.sh(t, manual(t, "Reach a guard", 1)[0]); !strings.Contains(output, fmt.Sprintf("\n%d\n", mark)) {
			t.Fatalf("the pod has not printed the mark %d", mark)
		}
		// The mark is ahead of the clocks, so the automatic sequence needs a start too.
		rebuild += fmt.Sprintf(" --token-floor %d --sequence witness=%[1]d", mark+1)
	})
	// Three machines are left. Without that of highwater-0, the worker that binds its new claim runs on another pod's.
	step(t, "TwoVolumesOnOneMachine", func(t *testing.T) {
		machine := c.pods(t)["highwater-0"].Spec.NodeName
		c.sh(t, "kubectl cordon "+machine+"; kubectl delete pvc/data-highwater-0 pod/highwater-0")
		output, err := c.try(t, rebuild+" --wait 45s")
		advice := regexp.MustCompile(`kubectl delete --namespace default pvc/data-highwater-[12] pod/highwater-[12]`).FindString(output)
		if err == nil || advice == "" {
			t.Fatal("the command must fail, and name the claim of the pod that is not the survivor")
		}
		c.sh(t, "kubectl uncordon "+machine+"\n"+advice+"\n"+rebuild)
		app.await(t, 40000)
		c.awaitVoters(t, 3)
		if token := c.grant(t); token <= mark {
			t.Fatalf("got the token %d, want one above the guard's mark %d", token, mark)
		}
	})
}

// guardInTheCluster serves the manual's guard, postgres://app@db/shop, with TLS and the password in the Secret db. No cluster
// gets to its mark within an hour.
func (c *cluster) guardInTheCluster(t *testing.T) (mark int64) {
	port := startPostgres(t)
	mark = time.Now().Add(time.Hour).Unix() << 18
	c.Apply(t, fmt.Sprintf(serviceWithoutSelector, port, nodes.Gateway))
	c.sh(t, fmt.Sprintf(`kubectl create secret generic db --from-literal password=secret
		export PGPASSWORD=secret; server=postgres://postgres@%s:%d
		psql $server -c "CREATE ROLE app LOGIN PASSWORD 'secret' IN ROLE pg_monitor" -c 'CREATE DATABASE shop'
		psql $server/shop -c 'CREATE TABLE invoices (id text PRIMARY KEY)'
		highwater fence install $server/shop --table invoices --resource id
		psql $server/shop -c "SELECT fence.enter('a', %d)"`, nodes.Gateway, port, mark))
	return mark
}

// saveLargeBackup writes the file large, of at least 10 MB, to the claim backups.
func (c *cluster) saveLargeBackup(t *testing.T) {
	const size, perLease = 10 << 20, 4000
	padding := make([]byte, perLease/2)
	for i := range size/perLease + 1 {
		rand.Read(padding) // so that no layer compresses it
		must(t, c.call("POST", fmt.Sprint("/v1/leases/large-", i), fmt.Sprintf(`{"holder":"a","ttl_ms":600000,"metadata":{"a":"%x"}}`, padding), nil))
	}
	c.Apply(t, `{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: backups},
  spec: {storageClassName: directory, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}`)
	c.sh(t, "kubectl wait pvc/backups --for=jsonpath={.status.phase}=Bound --timeout=2m")
	file := filepath.Join(c.volume(t, "backups"), "large")
	c.sh(t, fmt.Sprintf("HIGHWATER_API_KEY_FILE=%s highwater snapshot save %s --endpoints %s --tls-ca %s; chmod 644 %[2]s",
		c.secret("operator"), file, endpoint, c.secret("tls/ca.crt")))
	if info, err := os.Stat(file); err != nil || info.Size() < size {
		t.Fatalf("the backup is %v (%v), want at least %d bytes", info, err, size)
	}
}

// slowLink returns a URL of the API server whose responses arrive at 1 MB/s.
func (c *cluster) slowLink(t *testing.T) string {
	server := strings.TrimPrefix(c.Servers[0].URL, "https://")
	host, _, err := net.SplitHostPort(server)
	must(t, err)
	listener, err := net.Listen("tcp", host+":0")
	must(t, err)
	t.Cleanup(func() { listener.Close() })
	forward := func(near net.Conn) {
		defer near.Close()
		far, err := net.Dial("tcp", server)
		if err != nil {
			return
		}
		defer far.Close()
		go func() {
			io.Copy(far, near)
			far.Close()
		}()
		for ; err == nil; time.Sleep(10 * time.Millisecond) {
			_, err = io.CopyN(near, far, 10_000)
		}
	}
	go func() {
		for {
			near, err := listener.Accept()
			if errors.Is(err, net.ErrClosed) {
				return
			} else if err == nil {
				go forward(near)
			}
		}
	}()
	return "https://" + listener.Addr().String()
}
