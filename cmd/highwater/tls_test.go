package main

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/cmd/highwater/internal/certs"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/lease"
)

// pki generates certificates in a directory, using the commands.
func pki(t *testing.T, dir string, commands ...string) {
	t.Helper()
	for _, c := range commands {
		expect(t, exitDone, "", append(strings.Fields("cert "+c), "--dir", dir)...)
	}
}

// A node that requires client certificates responds only over TLS, and only to certificates from its client CA.
func TestTLSAdmitsOnlyTheClientCA(t *testing.T) {
	t.Parallel()
	dir, foreign := t.TempDir(), t.TempDir()
	pki(t, dir, "init", "node --id n1 --host 127.0.0.1", "client --name svc-a")
	pki(t, foreign, "init", "client --name svc-a")
	file := func(dir, name string) string { return filepath.Join(dir, name) }
	n := clustertest.New(t, clustertest.Config{Binary: command(t), Nodes: 1, Args: []string{
		"--tls-cert", file(dir, "n1.crt"), "--tls-key", file(dir, "n1.key"), "--tls-client-ca", file(dir, "ca.crt"),
	}})
	must(t, n.StartAll())
	addr := n.Addr(0)

	health := func(flags ...string) (int, string) { return runLine(t, append([]string{"health"}, flags...)...) }
	good := []string{
		"--endpoints", "https://" + addr,
		"--tls-ca", file(dir, "ca.crt"), "--tls-cert", file(dir, "svc-a.crt"), "--tls-key", file(dir, "svc-a.key"),
	}
	testkit.Eventually(t, "the node answers over TLS", func() error {
		if code, said := health(good...); code != 0 {
			return errors.New(said)
		}
		return nil
	})
	for name, flags := range map[string][]string{
		"no certificate":      good[:4],
		"foreign certificate": append(slices.Clone(good[:4]), "--tls-cert", file(foreign, "svc-a.crt"), "--tls-key", file(foreign, "svc-a.key")),
		"foreign CA":          append([]string{good[0], good[1], "--tls-ca", file(foreign, "ca.crt")}, good[4:]...),
		"the system's CAs":    append([]string{good[0], good[1]}, good[4:]...),
	} {
		if code, said := health(flags...); code != exitNoLeader {
			t.Errorf("%s: exit code %d: %s", name, code, said)
		}
	}
	if code, said := health("--endpoints", "http://"+addr); code != exitUsage || !strings.Contains(said, "requires https://") {
		t.Errorf("no TLS: exit code %d: %s", code, said)
	}
}

// clusterTLS returns the flags that secure a node's cluster port with the certificates in dir.
func clusterTLS(dir string, i int) []string {
	own := filepath.Join(dir, nodeID(i))
	return []string{"--cluster-tls-cert", own + ".crt", "--cluster-tls-key", own + ".key", "--cluster-tls-ca", dir + "/ca.crt"}
}

func startOverTLS(t *testing.T, dir string) nodes {
	n := newNodes(t)
	for i := range n.Size() {
		n.startWith(i, clusterTLS(dir, i)...)
	}
	n.AwaitReady(0, 1, 2)
	return n
}

// Three nodes form a cluster over TLS. A node with a client's certificate is refused.
func TestClusterTLSAdmitsOnlyNodes(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	pki(t, dir, "init", "node --id n1 --host 127.0.0.1", "node --id n2 --host 127.0.0.1",
		"node --id n3 --host 127.0.0.1", "client --name svc-a")
	n := startOverTLS(t, dir)
	if _, err := n.client(1).Acquire(t.Context(), lease.AcquireRequest{Resource: "a", Holder: "h"}); err != nil {
		t.Fatal(err)
	}

	n.kill(2)
	for _, suffix := range []string{".crt", ".key"} {
		must(t, os.Rename(filepath.Join(dir, "svc-a"+suffix), filepath.Join(dir, "n3"+suffix)))
	}
	n.start(2)
	testkit.Eventually(t, "n3 is refused", func() error {
		for i := range 2 {
			if strings.Contains(n.Log(i), `the certificate of \"svc-a\" is not a node's`) {
				return nil
			}
		}
		return errors.New(n.Log(0))
	})
	if err := n.client(2).Ready(t.Context()); err == nil {
		t.Error("n3 is ready")
	}
}

func TestStatusExplainsCertificatesAndUnreachableNodes(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	pki(t, dir, "init", "node --id n1 --host 127.0.0.1", "node --id n2 --host 127.0.0.1 --days 13",
		"node --id n3 --host 127.0.0.1")
	n := startOverTLS(t, dir)
	// shows waits until a node's view matches, as JSON or as status and node list print it.
	shows := func(node int, pattern string) {
		t.Helper()
		c, want := n.client(node), regexp.MustCompile(pattern)
		testkit.Eventually(t, pattern, func() error {
			seen, err := c.Cluster(t.Context())
			var out strings.Builder
			writeJSON(&out, seen)
			printNodes(&out, "", seen.Nodes)
			if !want.MatchString(out.String()) {
				return errors.Join(err, errors.New(out.String()))
			}
			return nil
		})
	}
	shows(0, `n2 +\w+ +yes .*\n.*\nn2: its cluster certificate expires at 20\S+\n$`)
	n.awaitLog(1, "the certificate expires soon")

	n.kill(2)
	shows(0, `n3: not responding: connection refused\n`)

	expired := certs.Node("n3", []string{"127.0.0.1"}, -1)
	expired.NotBefore = expired.NotAfter.AddDate(0, 0, -1)
	must(t, errors.Join(os.Remove(dir+"/n3.crt"), os.Remove(dir+"/n3.key")))
	_, err := certs.Sign(dir, "n3", expired)
	must(t, err)
	n.start(2)
	shows(0, `its certificate expired at \S+","cause":"certificate-expired","certificate_expires_at":"20`)
	shows(2, `n1: no response yet .*: it rejects the certificate of n3, which expired at`)
	shows(2, `n3: its cluster certificate expired at`)
	n.awaitLog(0, "cause=certificate-expired")
	n.awaitLog(2, "the certificate has expired")
}
