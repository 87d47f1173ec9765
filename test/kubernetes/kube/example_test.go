//go:build kubernetes

package tests

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/kube"
	"github.com/highwater/highwater/test/kubernetes/controlplane"
	"k8s.io/client-go/rest"
)

// testTheExampleElectsAcrossClusters runs one replica in each of two Kubernetes clusters, which share only Highwater.
func testTheExampleElectsAcrossClusters(t *testing.T, s *site) {
	const resource = "controllers/mirror"
	example := testkit.Path("examples/controller")
	binary := build(t, example, ".")
	rbac, err := os.ReadFile(example + "/rbac.yaml")
	must(t, err)
	hw := startHighwater(t, 3)
	first, second := s.Plane, controlplane.Start(t, controlplane.Options{})

	run := func(p *controlplane.Plane) *testkit.Process {
		p.Apply(t, string(rbac))
		p.Apply(t, guardManifest(t, currentGuard, "mirror", "default"))
		kubeconfig := filepath.Join(t.TempDir(), "kubeconfig") // made as in the manual
		must(t, os.WriteFile(kubeconfig, []byte(p.Kubectl(t, "config", "view", "--minify", "--flatten")), 0o600))
		p.Kubectl(t, "--kubeconfig", kubeconfig, "config", "set-credentials", "mirror", "--token", p.Token(t, "default", "mirror"))
		p.Kubectl(t, "--kubeconfig", kubeconfig, "config", "set-context", "--current", "--user", "mirror")
		return start(t, []string{"HIGHWATER_ENDPOINTS=" + strings.Join(hw.endpoints, ",")}, binary, "--kubeconfig", kubeconfig)
	}
	set := func(p *controlplane.Plane, value string) {
		p.Apply(t, "---\n"+`{apiVersion: v1, kind: ConfigMap, metadata: {name: source, labels: {example.com/mirror: ""}}, data: {value: `+value+`}}`)
	}
	copyIn := func(p *controlplane.Plane) string {
		return p.Kubectl(t, "get", "configmap/source-copy", "--ignore-not-found",
			"-o", "jsonpath={.data.value} {.metadata.annotations.highwater/mirror}")
	}
	awaitCopy := func(p *controlplane.Plane, value string) {
		t.Helper()
		testkit.Eventually(t, "the copy", func() error {
			held, err := hw.Get(t.Context(), resource)
			if got, want := copyIn(p), fmt.Sprint(value, " ", int64(held.Token)); got != want {
				return fmt.Errorf("the copy has %q, want %q: %v", got, want, err)
			}
			return nil
		})
	}

	leader := run(first)
	set(first, "a")
	awaitCopy(first, "a")
	standby := run(second)
	set(second, "a")
	hw.awaitStandby(t, "mirror")
	before, err := hw.Get(t.Context(), resource)
	must(t, err)

	must(t, hw.nodes.Kill(hw.nodes.AwaitLeader()))
	select { // A lease that is not renewed through the other nodes ends in this time.
	case <-leader.Done:
		t.Fatal("the leader exited")
	case <-time.After(before.TTL + usual.RetryPeriod):
	}
	set(first, "b")
	awaitCopy(first, "b")
	if after, err := hw.Get(t.Context(), resource); err != nil || after.Token != before.Token {
		t.Fatalf("the lease changed from %v to %v: %v", before, after, err)
	}
	if got := copyIn(second); got != "" {
		t.Fatalf("the standby wrote %q", got)
	}

	must(t, leader.Cmd.Process.Signal(syscall.SIGTERM))
	if code := leader.Wait(t); code != 0 {
		t.Errorf("the leader exited with %d after SIGTERM, want 0", code)
	}
	if now, _ := hw.Get(t.Context(), resource); now.Token == before.Token {
		t.Error("the leader did not release its lease")
	}
	awaitCopy(second, "a")

	// A leader that wraps several clusters seals each one that it can reach, without a write.
	must(t, standby.Cmd.Process.Signal(syscall.SIGTERM))
	standby.Wait(t)
	as := func(p *controlplane.Plane) *rest.Config {
		return load(t, p.Servers[0].KubeconfigFor(t, p.Token(t, "default", "mirror")))
	}
	home := &site{hw: hw, namespace: "default", name: "mirror", account: as(first)}
	r, unreachable := home.replica(t, kube.Config{}), as(second)
	unreachable.Dial = func(context.Context, string, string) (net.Conn, error) { return nil, syscall.ECONNREFUSED }
	unreachable = r.Wrap(unreachable)
	r.Wrap(as(second))
	must(t, r.acquire(t, 600))
	wantError(t, home.create(t.Context(), unreachable, "lost"), syscall.ECONNREFUSED)
	must(t, r.ended())
	second.Kubectl(t, "wait", "serviceaccount/highwater-mirror", "--timeout=2m",
		"--for=jsonpath={.metadata.annotations.highwater/mirror}="+home.token(t))
}
