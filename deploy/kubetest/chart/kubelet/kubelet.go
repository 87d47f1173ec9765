// Package kubelet stands in for the kubelets of a Kubernetes cluster, its pod network with DNS, and a volume driver. It
// runs scheduled pods in network namespaces and bubblewrap sandboxes, and reports their status to a real control plane.
//
// A pod may have init containers and one other container. A feature that the stand-in lacks fails the test, except that
// it ignores seccomp profiles and resource limits, and always drops all capabilities.
// It requires root, bubblewrap, iproute2 and util-linux, and a TestMain that calls [Isolate].
package kubelet

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/highwater/highwater/deploy/kubetest/controlplane"
)

// Kubelet runs the pods of all nodes.
type Kubelet struct {
	// Client acts as the administrator.
	Client *kubernetes.Clientset

	t         testing.TB
	ctx       context.Context // is cancelled when the test ends
	tasks     sync.WaitGroup
	dir       string
	artifacts string // directory for logs
	images    map[string]*Image
	network   *network

	secrets, configMaps, services, endpoints, claims cache.Store

	mu          sync.Mutex
	pods        []*pod // every pod that was scheduled, oldest first
	attachments map[types.UID]attachment
	rotated     time.Time // tokens that were issued earlier are replaced
}

// Start registers nodes named node-0, node-1 and so on, and a default storage class. An image whose name is not in
// images fails to pull. All pods are killed when the test ends.
func Start(t testing.TB, plane *controlplane.Plane, nodes int, images map[string]*Image) *Kubelet {
	t.Helper()
	config, err := clientcmd.BuildConfigFromFlags("", plane.Servers[0].Kubeconfig)
	must(t, err)
	// Given files, client-go would keep reloading them after the test has removed them.
	must(t, rest.LoadTLSFiles(config))
	config.CAFile, config.CertFile, config.KeyFile = "", "", ""
	config.QPS, config.ContentType = -1, runtime.ContentTypeProtobuf
	k := &Kubelet{
		Client: kubernetes.NewForConfigOrDie(config), t: t, dir: t.TempDir(), images: images, network: newNetwork(t),
		artifacts: t.ArtifactDir(), attachments: map[types.UID]attachment{},
	}
	ctx, cancel := context.WithCancel(context.Background())
	k.ctx = ctx
	t.Cleanup(func() {
		cancel()
		k.tasks.Wait()
	})

	core := k.Client.CoreV1().RESTClient()
	k.secrets = k.watch(core, "secrets", &corev1.Secret{}, cache.ResourceEventHandlerFuncs{})
	k.configMaps = k.watch(core, "configmaps", &corev1.ConfigMap{}, cache.ResourceEventHandlerFuncs{})
	k.services = k.watch(core, "services", &corev1.Service{}, cache.ResourceEventHandlerFuncs{})
	k.endpoints = k.watch(k.Client.DiscoveryV1().RESTClient(), "endpointslices", &discoveryv1.EndpointSlice{},
		cache.ResourceEventHandlerFuncs{})
	k.createStorageClass()
	k.claims = k.watch(core, "persistentvolumeclaims", &corev1.PersistentVolumeClaim{},
		cache.ResourceEventHandlerFuncs{AddFunc: k.provision})
	k.watch(core, "pods", &corev1.Pod{}, cache.ResourceEventHandlerFuncs{
		AddFunc:    k.podChanged,
		UpdateFunc: func(_, object any) { k.podChanged(object) },
		DeleteFunc: k.podRemoved,
	})
	k.serveDNS()
	k.exposeAPIServer(plane.Servers[0].URL)
	port := k.serveAPI()
	for i := range nodes {
		k.register(fmt.Sprintf("node-%d", i), port)
	}
	return k
}

// Break kills the container of the pod with this name. It stays down until Repair, or until the pod is replaced.
func (k *Kubelet) Break(name string) {
	p := k.find(func(p *pod) bool { return p.Name == name })
	p.broken.Store(true)
	if c := p.container(""); c != nil {
		c.stop(0)
	}
}

// LoseMachine breaks a pod as if its machine had died: nothing is scheduled there, and no kubelet confirms the pod's
// deletion. It returns the name of the Node.
func (k *Kubelet) LoseMachine(name string) string {
	p := k.find(func(p *pod) bool { return p.Name == name })
	_, err := k.Client.CoreV1().Nodes().Patch(k.ctx, p.Spec.NodeName, types.MergePatchType,
		[]byte(`{"spec":{"taints":[{"key":"node.kubernetes.io/unreachable","effect":"NoSchedule"}]}}`), metav1.PatchOptions{})
	must(k.t, err)
	p.lost.Store(true)
	k.Break(name)
	return p.Spec.NodeName
}

// Repair undoes Break.
func (k *Kubelet) Repair(name string) {
	k.find(func(p *pod) bool { return p.Name == name }).broken.Store(false)
}

// RotateTokens replaces every projected service-account token within a second, as if it were about to expire.
func (k *Kubelet) RotateTokens() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.rotated = time.Now()
}

// Scheduled returns every pod that was ever scheduled, as it was at that time, oldest first.
func (k *Kubelet) Scheduled() []*corev1.Pod {
	k.mu.Lock()
	defer k.mu.Unlock()
	var pods []*corev1.Pod
	for _, p := range k.pods {
		pods = append(pods, p.Pod)
	}
	return pods
}

func (k *Kubelet) watch(client cache.Getter, plural string, kind runtime.Object, handler cache.ResourceEventHandler) cache.Store {
	store, informer := cache.NewInformerWithOptions(cache.InformerOptions{
		ListerWatcher: cache.NewListWatchFromClient(client, plural, metav1.NamespaceAll, fields.Everything()),
		ObjectType:    kind, Handler: handler,
	})
	k.tasks.Go(func() { informer.RunWithContext(k.ctx) })
	return store
}

func lookup[T any](store cache.Store, namespace, name string) (*T, error) {
	object, found, _ := store.GetByKey(namespace + "/" + name)
	if !found {
		return nil, fmt.Errorf("%T %q not found", new(T), name)
	}
	return object.(*T), nil
}

func (k *Kubelet) register(name string, port int32) {
	capacity := corev1.ResourceList{
		"cpu": resource.MustParse("8"), "memory": resource.MustParse("32Gi"), "pods": resource.MustParse("110"),
	}
	nodes := k.Client.CoreV1().Nodes()
	_, err := nodes.Create(k.ctx, &corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{corev1.LabelHostname: name}},
		Status: corev1.NodeStatus{
			Capacity: capacity, Allocatable: capacity,
			Conditions:      []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}},
			Addresses:       []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: "127.0.0.1"}},
			DaemonEndpoints: corev1.NodeDaemonEndpoints{KubeletEndpoint: corev1.DaemonEndpoint{Port: port}},
		},
	}, metav1.CreateOptions{})
	must(k.t, err)
	// The API server taints a new node as not ready, and the controller that would undo that is off.
	_, err = nodes.Patch(k.ctx, name, types.MergePatchType, []byte(`{"spec":{"taints":null}}`), metav1.PatchOptions{})
	must(k.t, err)
}

// find returns the newest pod that matches, or nil.
func (k *Kubelet) find(matches func(*pod) bool) *pod {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, p := range slices.Backward(k.pods) {
		if matches(p) {
			return p
		}
	}
	return nil
}

func (k *Kubelet) podChanged(object any) {
	spec := object.(*corev1.Pod)
	if spec.Spec.NodeName == "" {
		return
	}
	p := k.find(func(p *pod) bool { return p.UID == spec.UID })
	if p == nil {
		p = newPod(k, spec)
		k.mu.Lock()
		k.pods = append(k.pods, p)
		k.mu.Unlock()
		k.tasks.Go(p.run)
	}
	if spec.DeletionGracePeriodSeconds != nil {
		p.terminate(*spec.DeletionGracePeriodSeconds)
	}
}

func (k *Kubelet) podRemoved(object any) {
	if missed, ok := object.(cache.DeletedFinalStateUnknown); ok {
		object = missed.Obj
	}
	if p := k.find(func(p *pod) bool { return p.UID == object.(*corev1.Pod).UID }); p != nil {
		p.terminate(0)
	}
}

// check fails the test for an error in the background, unless the test has ended.
func (k *Kubelet) check(err error) {
	if err != nil && k.ctx.Err() == nil {
		k.t.Errorf("kubelet stand-in: %v", err)
	}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// sleep reports whether the time passed before ctx was cancelled.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}

func seconds[N int32 | int64](n N) time.Duration { return time.Duration(n) * time.Second }
