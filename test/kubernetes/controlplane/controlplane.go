// Package controlplane runs a real Kubernetes control plane, for tests. It starts no nodes.
//
// By default, it listens on loopback. It needs Linux, and programs that scripts/install-test-tools does not install for
// CI, so tests that call Start carry the build tag kubernetes.
package controlplane

import (
	"cmp"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

// Issuer is the iss claim of service-account tokens. It is kubeadm's default, and does not resolve outside a cluster.
const Issuer = "https://kubernetes.default.svc.cluster.local"

// Options selects the parts of a control plane. The zero value is etcd and one API server.
type Options struct {
	// APIServers is the number of API servers, which share one etcd. The default is 1.
	APIServers int
	// Controllers adds the controller manager.
	Controllers bool
	// Bin is a directory with the programs. The default has the version that test/kubernetes/tools pins.
	Bin string
	// NodeAddress is an IP address of this machine that kubelets can reach. If it is set, the API servers listen there,
	// and the scheduler and all controllers run.
	NodeAddress string
	// ControllerFlags are added to those of the controller manager.
	ControllerFlags []string
}

// ServiceRange has the addresses of Services.
const ServiceRange = "10.96.0.0/24"

// Plane is a running control plane. It authorizes requests with RBAC.
type Plane struct {
	Servers []*Server
	// CAFile is the PEM certificate that signed the API servers' certificate.
	CAFile string
	// Bin is the directory of the programs, including kubectl.
	Bin string
	// Etcd lets a test send signals to etcd.
	Etcd *os.Process

	dir    string
	ip     string       // of the API servers
	client *http.Client // acts as the administrator
}

// Server is one API server.
type Server struct {
	URL string
	// Kubeconfig is the path of a kubeconfig file for a member of system:masters.
	Kubeconfig string
	// Process lets a test send signals to the server.
	Process *os.Process

	plane *Plane
}

// Start returns when every API server is ready. The programs are killed when the test ends; if it failed, the ends of
// their logs are printed.
func Start(t testing.TB, options Options) *Plane {
	t.Helper()
	p := &Plane{Bin: cmp.Or(options.Bin, "/var/cache/highwater/control-plane"), dir: t.TempDir(), ip: cmp.Or(options.NodeAddress, "127.0.0.1")}
	p.CAFile = p.file("ca.crt")
	p.writeCredentials(t)
	etcd := p.startEtcd(t)
	// Endpoints cannot be on loopback, and without kubelets, no node sends heartbeats.
	serverFlags, controllers := []string{"--endpoint-reconciler-type=none"}, "*,-node-lifecycle-controller"
	if options.NodeAddress != "" {
		controllers, serverFlags = "*", []string{
			"--kubelet-preferred-address-types=InternalIP",
			"--enable-admission-plugins=OwnerReferencesPermissionEnforcement", // as on OpenShift
			"--feature-gates=SizeBasedListCostEstimate=false",                 // it keeps asking an etcd 3.4 for what that cannot tell
		}
	}
	for range max(options.APIServers, 1) {
		p.Servers = append(p.Servers, p.startAPIServer(t, etcd, serverFlags...))
	}
	if options.NodeAddress != "" {
		// The scheduler can miss that a pod's claim was bound, and would then try again only after five minutes.
		p.start(t, "kube-scheduler", append(p.componentFlags(), "--pod-max-in-unschedulable-pods-duration=5s")...)
	}
	if options.Controllers || options.NodeAddress != "" {
		p.startControllers(t, append([]string{"--controllers=" + controllers}, options.ControllerFlags...))
	}
	return p
}

func (p *Plane) file(name string) string { return filepath.Join(p.dir, name) }

func (p *Plane) startEtcd(t testing.TB) (url string) {
	url, peer := "http://"+testkit.FreeAddr(t), "http://"+testkit.FreeAddr(t)
	etcd := p.start(t, "etcd", "--data-dir="+p.file("etcd"), "--unsafe-no-fsync", "--logger=zap", "--log-level=warn",
		"--listen-client-urls="+url, "--advertise-client-urls="+url,
		"--listen-peer-urls="+peer, "--initial-advertise-peer-urls="+peer, "--initial-cluster=default="+peer,
	)
	p.Etcd = etcd.Cmd.Process
	p.await(t, etcd, url+"/health")
	return url
}

func (p *Plane) startAPIServer(t testing.TB, etcd string, extra ...string) *Server {
	port := testkit.FreePort(t)
	server := p.start(t, "kube-apiserver", append([]string{
		"--etcd-servers=" + etcd,
		"--bind-address=" + p.ip, "--advertise-address=" + p.ip, fmt.Sprintf("--secure-port=%d", port),
		"--service-cluster-ip-range=" + ServiceRange,
		"--tls-cert-file=" + p.file("server.crt"), "--tls-private-key-file=" + p.file("server.key"),
		"--client-ca-file=" + p.CAFile, "--authorization-mode=RBAC",
		"--service-account-issuer=" + Issuer,
		"--service-account-key-file=" + p.file("tokens.key"),
		"--service-account-signing-key-file=" + p.file("tokens.key"),
	}, extra...)...)
	s := &Server{URL: fmt.Sprintf("https://%s:%d", p.ip, port), Process: server.Cmd.Process, plane: p}
	s.Kubeconfig = s.kubeconfig(t, map[string]string{
		"client-certificate": p.file("admin.crt"), "client-key": p.file("admin.key"),
	})
	p.await(t, server, s.URL+"/readyz")
	p.await(t, server, s.URL+"/api/v1/namespaces/default")
	return s
}

func (p *Plane) componentFlags() []string {
	return []string{"--kubeconfig=" + p.Servers[0].Kubeconfig, "--leader-elect=false", "--secure-port=0"}
}

func (p *Plane) startControllers(t testing.TB, flags []string) {
	s := p.Servers[0]
	manager := p.start(t, "kube-controller-manager", append(slices.Concat(p.componentFlags(), flags),
		"--root-ca-file="+p.CAFile, "--service-account-private-key-file="+p.file("tokens.key"),
		"--flex-volume-plugin-dir="+p.file("flex"),
	)...)
	p.await(t, manager, s.URL+"/api/v1/namespaces/default/serviceaccounts/default")
}

// Kubectl runs kubectl as the administrator on the first server, and returns its output without surrounding space.
// It fails the test if kubectl fails.
func (p *Plane) Kubectl(t testing.TB, args ...string) string {
	t.Helper()
	return p.kubectl(t, "", args...)
}

// Apply creates or updates the objects in a YAML or JSON manifest.
func (p *Plane) Apply(t testing.TB, manifest string) {
	t.Helper()
	p.kubectl(t, manifest, "apply", "--filename=-")
}

// Token returns a token of an existing service account, valid for an hour. The default audience is the API server.
func (p *Plane) Token(t testing.TB, namespace, serviceAccount string, audiences ...string) string {
	t.Helper()
	args := []string{"create", "token", serviceAccount, "--namespace=" + namespace}
	for _, audience := range audiences {
		args = append(args, "--audience="+audience)
	}
	return p.Kubectl(t, args...)
}

func (p *Plane) kubectl(t testing.TB, input string, args ...string) string {
	t.Helper()
	cmd := Command(filepath.Join(p.Bin, "kubectl"), args...)
	cmd.Env = append(os.Environ(), "KUBECONFIG="+p.Servers[0].Kubeconfig, "KUBECACHEDIR="+p.file("cache"))
	cmd.Stdin = strings.NewReader(input)
	return strings.TrimSpace(testkit.Run(t, cmd))
}
