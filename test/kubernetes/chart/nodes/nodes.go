// Package nodes runs a Kubernetes cluster on this machine. Each node has a real kubelet, containerd, CNI bridge and
// kube-proxy, in namespaces of its own. The test's process reaches pods, Services and cluster DNS as a pod would.
//
// It requires root, the programs of scripts/install-test-tools, and a TestMain that calls [Isolate]. The addresses are
// fixed, so a process can have only one cluster.
package nodes

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/test/kubernetes/controlplane"
)

const (
	// Bin has the programs of Kubernetes, with kubectl and Helm 4.
	Bin = "/var/cache/highwater/kubernetes/bin"
	// runtimeRoot has the files of containerd, runc, the CNI plugins and BusyBox.
	runtimeRoot = "/var/cache/highwater/containers"

	// Count is the number of nodes, which are named node-0 and up.
	Count = 5
)

// Options describes a cluster.
type Options struct {
	// Images are on every node. Any other image fails to pull.
	Images []Image
	// DefaultDelays keeps the times that Kubernetes takes to notice a halted machine, to update a Secret in a pod, and to
	// forget a response of DNS. Otherwise they are about 15, 15 and 5 s.
	DefaultDelays bool
}

// A node then misses four heartbeats before it counts as down, as it does by default.
var shortGracePeriod = []string{"--node-monitor-grace-period=15s", "--node-monitor-period=1s"}

const shortKubeletPeriods = "nodeLeaseDurationSeconds: 12\nsyncFrequency: 10s"

// Cluster is a control plane with its nodes.
type Cluster struct {
	*controlplane.Plane

	t         testing.TB
	dir       string
	artifacts string // directory for logs
	kubelet   string // additional lines of the kubelets' configuration

	power    sync.Mutex           // held while a machine boots or halts
	machines map[string]*exec.Cmd // the running ones, by node

	mu        sync.Mutex
	scheduled []*corev1.Pod
	broken    map[string]string // the node of each pod that Break has stopped
}

// Start returns when the nodes and DNS are ready. The machines are halted when the test ends.
func Start(t testing.TB, options Options) *Cluster {
	t.Helper()
	c := &Cluster{
		t: t, dir: t.TempDir(), artifacts: t.ArtifactDir(), machines: map[string]*exec.Cmd{}, broken: map[string]string{},
	}
	c.createNetwork()
	plane := controlplane.Options{Bin: Bin, NodeAddress: Gateway}
	dnsCache := "30" // seconds, as with kubeadm
	if !options.DefaultDelays {
		plane.ControllerFlags, c.kubelet, dnsCache = shortGracePeriod, shortKubeletPeriods, "5"
	}
	c.Plane = controlplane.Start(t, plane)
	c.linkImages(append(systemImages(t), options.Images...))
	t.Cleanup(func() {
		for i := range Count {
			c.Halt(name(i))
		}
	})
	for i := range Count {
		c.Boot(name(i))
	}
	c.provisionVolumes()
	controlplane.Watch(t, c.Plane, "/api/v1/pods", c.podChanged)
	c.joinServiceNetwork()
	for i := range Count {
		c.awaitReady(name(i))
	}
	c.startDNS(dnsCache)
	return c
}

func name(i int) string { return fmt.Sprint("node-", i) }

// Boot starts a node's machine, unless it is running. It does not wait for the kubelet.
func (c *Cluster) Boot(node string) {
	c.power.Lock()
	defer c.power.Unlock()
	if c.machines[node] == nil {
		c.check(c.boot(node))
	}
}

func (c *Cluster) boot(node string) error {
	dir, logs := filepath.Join(c.dir, node), filepath.Join(c.artifacts, node)
	for _, path := range []string{dir, logs} {
		if err := os.MkdirAll(path, 0o755); err != nil {
			return err
		}
	}
	console, err := os.OpenFile(filepath.Join(logs, "console.log"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	defer console.Close()
	network, err := os.Open("/proc/self/ns/net")
	if err != nil {
		return err
	}
	defer network.Close()
	cmd := exec.Command(testkit.Path("test/kubernetes/testbed/isolate"), testkit.Path("test/kubernetes/chart/nodes/boot"),
		strings.TrimPrefix(node, "node-"), strconv.Itoa(Count))
	cmd.Dir, cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = dir, console, console, []*os.File{network}
	cmd.Env = []string{
		"PATH=" + strings.Join([]string{Bin, runtimeRoot + "/usr/bin", runtimeRoot + "/usr/sbin", systemPath}, ":"),
		"KUBECONFIG=" + c.Servers[0].Kubeconfig, "CNI_PLUGINS=" + runtimeRoot + "/usr/lib/cni",
		"IMAGES=" + filepath.Join(c.dir, "images"), "LOGS=" + logs, "KUBELET_SETTINGS=" + c.kubelet, OneThread, isolated + "=1",
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	c.machines[node] = cmd
	return nil
}

// Halt cuts a machine's power, but loses no write. Kubernetes notices only later; see [Options].
func (c *Cluster) Halt(node string) {
	c.power.Lock()
	defer c.power.Unlock()
	cmd := c.machines[node]
	if cmd == nil {
		return
	}
	delete(c.machines, node)
	c.check(shell("ip link delete " + node)) // first, so that no peer gets a reset
	c.check(cmd.Process.Signal(syscall.SIGTERM))
	_ = cmd.Wait() // it reports the signal
}

func (c *Cluster) awaitReady(node string) {
	testkit.Eventually(c.t, node+" to be ready", func() error {
		var object corev1.Node
		if err := c.Get("/api/v1/nodes/"+node, &object); err != nil {
			console, _ := os.ReadFile(filepath.Join(c.artifacts, node, "console.log")) // only for the message
			return fmt.Errorf("%w\n%s", err, testkit.Tail(string(console)))
		}
		if len(object.Spec.Taints) > 0 {
			return fmt.Errorf("it has the taints %v, and the conditions %v", object.Spec.Taints, object.Status.Conditions)
		}
		return nil
	})
}

// check fails the test for an error. Any goroutine may call it.
func (c *Cluster) check(err error) {
	if err != nil {
		c.t.Errorf("nodes: %v", err)
	}
}

const systemPath = "/usr/sbin:/usr/bin:/sbin:/bin"

func shell(script string) error {
	cmd := exec.Command("sh", "-ec", script)
	cmd.Env = []string{"PATH=" + systemPath}
	if output, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", script, err, output)
	}
	return nil
}

var must = testkit.Must
