package nodes

import (
	_ "embed"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/test/kubernetes/controlplane"
)

// Node N has the address 10.0.0.1N, and its pods have 10.244.N.0/24. The script boot has the same addresses.
const (
	// Gateway is the address of the control plane, at which pods reach the test's process.
	Gateway    = "10.0.0.254"
	podRange   = "10.244.0.0/16"
	nameServer = "10.96.0.10"
)

//go:embed dns.yaml
var dnsManifest string

// createNetwork creates the bridge that connects the machines.
func (c *Cluster) createNetwork() {
	must(c.t, shell(fmt.Sprintf(`ip link add machines address 02:00:00:00:00:fe up type bridge
		ip address add %s/24 dev machines
		ip route add %s dev machines
		for i in $(seq 0 %d); do ip route add 10.244.$i.0/24 via 10.0.0.1$i; done`, Gateway, controlplane.ServiceRange, Count-1)))
}

// joinServiceNetwork runs kube-proxy for the test's process. That requires a Node, which gets no pods.
func (c *Cluster) joinServiceNetwork() {
	must(c.t, c.Create("/api/v1/nodes", &corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: "gateway"},
		Spec:       corev1.NodeSpec{Unschedulable: true},
		Status:     corev1.NodeStatus{Addresses: []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: Gateway}}},
	}))
	cmd := controlplane.Command(filepath.Join(Bin, "kube-proxy"), "--kubeconfig="+c.Servers[0].Kubeconfig,
		"--hostname-override=gateway", "--conntrack-max-per-core=0", "--oom-score-adj=0")
	cmd.Env = []string{"PATH=" + systemPath, OneThread}
	testkit.Start(c.t, cmd)
}

func (c *Cluster) startDNS(cacheSeconds string) {
	c.Apply(c.t, strings.ReplaceAll(dnsManifest, "SECONDS", cacheSeconds))
	c.Kubectl(c.t, "--namespace=kube-system", "rollout", "status", "deployment/coredns", "--timeout=5m")
	c.ResolveIn("default")
	c.AwaitDNS()
}

// AwaitDNS waits until the test's process can resolve names.
func (c *Cluster) AwaitDNS() {
	testkit.Eventually(c.t, "cluster DNS", func() error {
		_, err := net.LookupHost("kubernetes.default.svc.cluster.local.")
		return err
	})
}

// ResolveIn makes the test's process and its children resolve names like a pod in a namespace. Isolate keeps that from
// the rest of the machine.
func (c *Cluster) ResolveIn(namespace string) {
	const file = "/etc/resolv.conf"
	must(c.t, os.RemoveAll(file)) // it may be a link
	must(c.t, os.WriteFile(file, fmt.Appendf(nil,
		"nameserver %s\nsearch %s.svc.cluster.local svc.cluster.local cluster.local\noptions ndots:5\n", nameServer, namespace), 0o644))
}

// HideAPIServer cuts all pods off from the API server, except those of DNS.
func (c *Cluster) HideAPIServer() {
	server, err := url.Parse(c.Servers[0].URL)
	must(c.t, err)
	const rule = "iptables --wait --insert INPUT --protocol tcp --dport %s --source %s --jump %s"
	must(c.t, shell(fmt.Sprintf(rule, server.Port(), podRange, "REJECT")))
	dns := c.Kubectl(c.t, "get", "pods", "--namespace=kube-system", "--selector=app=coredns", "--output=jsonpath={.items[*].status.podIP}")
	must(c.t, shell(fmt.Sprintf(rule, server.Port(), strings.ReplaceAll(dns, " ", ","), "ACCEPT")))
}
