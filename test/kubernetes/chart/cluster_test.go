//go:build kubernetes

package chart

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/test/kubernetes/chart/nodes"
	"github.com/highwater/highwater/test/kubernetes/controlplane"
)

// patience bounds every wait. It is long, because the machine may be busy.
const patience = 6 * time.Minute

// cluster is a Kubernetes cluster, and the shell of an operator who follows the manual: the release is highwater, in the
// namespace default, which enforces the Pod Security level restricted.
type cluster struct {
	*nodes.Cluster
	home   string
	binary string
	env    []string
	helm3  bool

	// These are set by connect.
	client *http.Client
	key    string

	applicationKey string // see application
}

// endpoint is the URL of the chart's Service.
const endpoint = "https://highwater.default.svc:8400"

const helm3 = "/var/cache/highwater/helm3/bin"

type options struct {
	helm3         bool
	images        []nodes.Image // besides the current one
	defaultDelays bool          // see nodes.Options
}

func newCluster(t *testing.T, o options) *cluster {
	c := &cluster{home: t.TempDir(), binary: testbin.Current(t), helm3: o.helm3}
	c.Cluster = nodes.Start(t, nodes.Options{Images: append(o.images, currentImage()), DefaultDelays: o.defaultDelays})
	c.Kubectl(t, "label", "namespace", "default", "pod-security.kubernetes.io/enforce=restricted")
	path := []string{filepath.Dir(c.binary), nodes.Bin, os.Getenv("PATH")}
	if o.helm3 {
		path = slices.Insert(path, 0, helm3)
	}
	c.env = []string{"HOME=" + c.home, "KUBECONFIG=" + c.Servers[0].Kubeconfig, "PATH=" + strings.Join(path, ":"),
		nodes.OneThread, "GOGC=1000"} // thousands of runs of kubectl cost a third less with these
	t.Cleanup(func() {
		if t.Failed() {
			c.try(t, "set +e; kubectl get nodes,pods,jobs,pvc -A -o wide; helm history highwater; kubectl events --types=Warning | tail")
			c.try(t, "kubectl get pods -o name | xargs -r -n 1 kubectl logs --prefix --tail=200")
		}
	})
	return c
}

// install follows the manual, and returns when three nodes vote.
func install(t *testing.T, o options) *cluster {
	c := newCluster(t, o)
	c.sh(t, manual(t, "Install", 1)[0])
	c.connect(t)
	c.awaitVoters(t, 3)
	return c
}

func (c *cluster) secret(name string) string { return filepath.Join(c.home, "highwater-secrets", name) }

// connect loads the credentials that make-secrets wrote.
func (c *cluster) connect(t *testing.T) {
	ca, err := os.ReadFile(c.secret("tls/ca.crt"))
	must(t, err)
	key, err := os.ReadFile(c.secret("operator"))
	must(t, err)
	c.key, c.client = string(key), httpsClient(ca, "highwater.default.svc")
}

func httpsClient(ca []byte, serverName string) *http.Client {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	return &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: roots, ServerName: serverName},
	}}
}

// try runs a script that stops at its first error, and returns all its output.
func (c *cluster) try(t *testing.T, script string) (string, error) {
	t.Helper()
	cmd := controlplane.Command("timeout", fmt.Sprint(patience.Seconds()), "bash", "-euo", "pipefail", "-c", script)
	cmd.Dir, cmd.Env = root, c.env
	began := time.Now()
	output, err := cmd.CombinedOutput()
	t.Logf("%s, for %.0f s:\n$ %s\n%s", began.Format(time.TimeOnly), time.Since(began).Seconds(), strings.TrimSpace(script), output)
	return strings.TrimSpace(string(output)), err
}

// sh runs a script that must succeed.
func (c *cluster) sh(t *testing.T, script string) string {
	t.Helper()
	output, err := c.try(t, script)
	must(t, err)
	return output
}

// refused runs a script that must fail, and print each of the phrases.
func (c *cluster) refused(t *testing.T, script string, phrases ...string) {
	t.Helper()
	output, err := c.try(t, script)
	if err == nil {
		t.Fatal("the command succeeded")
	}
	for _, phrase := range phrases {
		if !strings.Contains(output, phrase) {
			t.Fatalf("the command failed without printing %q", phrase)
		}
	}
}

// highwater returns a command that reaches the Service with the operator's API key.
func (c *cluster) highwater(args ...string) *exec.Cmd {
	cmd := controlplane.Command(c.binary,
		slices.Concat(args[:1], []string{"--endpoints=" + endpoint, "--tls-ca=" + c.secret("tls/ca.crt")}, args[1:])...)
	cmd.Env = append(slices.Clone(c.env), "HIGHWATER_API_KEY="+c.key)
	return cmd
}

// request sends one request, and decodes a successful response into result unless that is nil.
func (c *cluster) request(key, method, url, body string, result any) error {
	text, err := c.send(key, method, url, body)
	if err != nil || result == nil {
		return err
	}
	return json.Unmarshal(text, result)
}

// send returns the body of a successful response.
func (c *cluster) send(key, method, url, body string) ([]byte, error) {
	request, err := http.NewRequest(method, url, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Authorization", "Bearer "+key)
	response, err := c.client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if response.StatusCode >= http.StatusMultipleChoices {
		return nil, fmt.Errorf("%s: %s", response.Status, text)
	}
	return text, err
}

// wantStatus fails the test unless err is a response with this status, and each of the phrases.
func wantStatus(t *testing.T, err error, status string, phrases ...string) {
	t.Helper()
	missing := func(phrase string) bool { return !strings.Contains(err.Error(), phrase) }
	if err == nil || !strings.HasPrefix(err.Error(), status) || slices.ContainsFunc(phrases, missing) {
		t.Fatalf("got %v, want the status %s and %q", err, status, phrases)
	}
}

// call is a request of the operator to the Service.
func (c *cluster) call(method, path, body string, result any) error {
	return c.request(c.key, method, endpoint+path, body, result)
}

type member struct {
	ID, Role, Version string
	Healthy           bool
}

func (m member) votes() bool { return m.Role == "leader" || m.Role == "follower" }

func (c *cluster) members() ([]member, error) {
	var status struct{ Nodes []member }
	err := c.call("GET", "/v1/cluster", "", &status)
	return status.Nodes, err
}

// pods returns the pods of the nodes by name.
func (c *cluster) pods(t *testing.T) map[string]*corev1.Pod {
	t.Helper()
	var list corev1.PodList
	must(t, c.Get("/api/v1/namespaces/default/pods?labelSelector=apps.kubernetes.io/pod-index", &list))
	pods := map[string]*corev1.Pod{}
	for _, pod := range list.Items {
		pods[pod.Name] = &pod
	}
	return pods
}

func ready(pod *corev1.Pod) bool { return !readySince(pod).IsZero() }

// readySince returns the zero time unless a pod is ready and is not being deleted. When a machine halts, only this
// condition changes, and not the status of its containers.
func readySince(pod *corev1.Pod) time.Time {
	if pod != nil && pod.DeletionTimestamp == nil {
		for _, condition := range pod.Status.Conditions {
			if condition.Type == corev1.PodReady && condition.Status == corev1.ConditionTrue {
				return condition.LastTransitionTime.Time
			}
		}
	}
	return time.Time{}
}

// poll is for checks that cost the API server or a node more than they should spend ten times a second.
func poll(t *testing.T, what string, check func() error) {
	t.Helper()
	testkit.Within(t, patience, what, func() error {
		err := check()
		if err != nil {
			time.Sleep(time.Second / 2)
		}
		return err
	})
}

// awaitVoters waits until there are n pods, all are ready, and they are exactly the healthy voters.
func (c *cluster) awaitVoters(t *testing.T, n int) {
	t.Helper()
	poll(t, "the voters", func() error {
		members, err := c.members()
		pods := c.pods(t)
		if err != nil || len(members) != n || len(pods) != n {
			return fmt.Errorf("want %d nodes; pods %v, members %+v, error %v", n, slices.Sorted(maps.Keys(pods)), members, err)
		}
		for _, m := range members {
			if !m.Healthy || !m.votes() || !ready(pods[m.ID]) {
				return fmt.Errorf("not a ready and healthy voter: %+v", m)
			}
		}
		return nil
	})
}

// awaitDown waits until Kubernetes reports that a pod is not ready.
func (c *cluster) awaitDown(t *testing.T, name string) {
	t.Helper()
	poll(t, "the pod to be down", func() error {
		if pod := c.pods(t)[name]; pod == nil || pod.DeletionTimestamp != nil || ready(pod) {
			return fmt.Errorf("%s is ready or being replaced", name)
		}
		return nil
	})
}

// containers returns the ID of each pod's container, which a restart changes.
func (c *cluster) containers(t *testing.T, pods ...string) (ids []string) {
	t.Helper()
	all := c.pods(t)
	for _, name := range pods {
		if all[name] == nil || len(all[name].Status.ContainerStatuses) == 0 {
			t.Fatalf("%s has no container", name)
		}
		ids = append(ids, all[name].Status.ContainerStatuses[0].ContainerID)
	}
	return ids
}

// withoutRestart fails the test if do restarts one of the pods.
func (c *cluster) withoutRestart(t *testing.T, pods []string, do func()) {
	t.Helper()
	before := c.containers(t, pods...)
	do()
	if !slices.Equal(before, c.containers(t, pods...)) {
		t.Fatalf("one of %v restarted", pods)
	}
}

var threePods = []string{"highwater-0", "highwater-1", "highwater-2"}

func (c *cluster) volume(t *testing.T, claim string) string {
	t.Helper()
	var object corev1.PersistentVolumeClaim
	must(t, c.Get("/api/v1/namespaces/default/persistentvolumeclaims/"+claim, &object))
	return c.VolumeDir(&object)
}

// loseVolumes halts the machines of pods, empties their volumes, and boots them again.
func (c *cluster) loseVolumes(t *testing.T, pods ...string) {
	t.Helper()
	for _, pod := range pods {
		c.Break(pod)
	}
	for _, pod := range pods {
		files, err := filepath.Glob(filepath.Join(c.volume(t, "data-"+pod), "*"))
		must(t, err)
		for _, file := range files {
			must(t, os.RemoveAll(file))
		}
	}
	for _, pod := range pods {
		c.Repair(pod)
	}
}

// awaitEveryPod waits until a request with an API key has the wanted status at every node. A kubelet updates a Secret only
// periodically.
func (c *cluster) awaitEveryPod(t *testing.T, key, path string, want int) {
	t.Helper()
	for name, pod := range c.pods(t) {
		testkit.Within(t, patience, name+" to have the Secret", func() error {
			err := c.request(key, "GET", podURL(pod)+path, "", nil)
			if err == nil && want == http.StatusOK || err != nil && strings.HasPrefix(err.Error(), fmt.Sprint(want)) {
				return nil
			}
			time.Sleep(time.Second) // a node limits the rate of failures
			return fmt.Errorf("GET %s returned %v, want the status %d", path, err, want)
		})
	}
}

func podURL(pod *corev1.Pod) string { return "https://" + pod.Status.PodIP + ":8400" }

// wantImage fails the test unless every node's pod has this tag.
func (c *cluster) wantImage(t *testing.T, tag string) {
	t.Helper()
	for name, pod := range c.pods(t) {
		if image := pod.Spec.Containers[0].Image; image != registry+"/highwater:"+tag {
			t.Fatalf("%s runs %s, want the tag %s", name, image, tag)
		}
	}
}

// revision returns the number and status of the release's last revision.
func (c *cluster) revision(t *testing.T) (number int, status string) {
	t.Helper()
	var history []struct {
		Revision int
		Status   string
	}
	must(t, json.Unmarshal([]byte(c.sh(t, "helm history highwater --max 1 --output json")), &history))
	return history[0].Revision, history[0].Status
}

type procedure struct {
	name string
	run  func(*testing.T, *cluster)
}

// follow runs each procedure as a step.
func (c *cluster) follow(t *testing.T, procedures []procedure) {
	for _, p := range procedures {
		step(t, p.name, func(t *testing.T) { p.run(t, c) })
	}
}

// step runs a subtest. Later steps need the cluster in working order, so a failure ends the test.
func step(t *testing.T, name string, test func(*testing.T)) {
	if !t.Run(name, test) {
		t.FailNow()
	}
}
