package main

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/highwater/highwater/cluster"
)

const day = 24 * time.Hour

// reissue replaces a node's certificate in dir by one that is valid in a period relative to now.
func reissue(t *testing.T, dir, id string, from, until time.Duration) {
	t.Helper()
	template := newTemplate(id, 1)
	template.NotBefore, template.NotAfter = time.Now().Add(from), time.Now().Add(until)
	template.URIs = append(template.URIs, cluster.NodeURI(id))
	template.IPAddresses = append(template.IPAddresses, []byte{127, 0, 0, 1})
	if err := (certFlags{Dir: dir}).sign(&streams{Out: io.Discard, Err: io.Discard}, template, "new"); err != nil {
		t.Fatal(err)
	}
	for _, suffix := range []string{".crt", ".key"} {
		if err := os.Rename(filepath.Join(dir, "new"+suffix), filepath.Join(dir, id+suffix)); err != nil {
			t.Fatal(err)
		}
	}
}

func TestCertificateLifeInTheLog(t *testing.T) {
	dir := t.TempDir()
	pki(t, dir, "init --days 100", "node --id n1 --host 127.0.0.1 --days 30")
	var log strings.Builder
	files := tlsFiles{Cert: dir + "/n1.crt", Key: dir + "/n1.key", CA: dir + "/ca.crt"}
	source, err := newTLSSource("cluster", files, hclog.New(&hclog.LoggerOptions{Output: &log}))
	if err != nil {
		t.Fatal(err)
	}
	// check runs the watcher some days from now. It must log exactly one line with the text, or nothing.
	check := func(days time.Duration, logs string, expiresInDays time.Duration) {
		t.Helper()
		log.Reset()
		source.reload(time.Now().Add(days * day))
		source.remind(time.Now().Add(days * day))
		if got := log.String(); !strings.Contains(got, logs) || strings.Count(got, "\n") != min(len(logs), 1) {
			t.Errorf("day %d: the log has %q, want %q", days, got, logs)
		}
		if _, at := (tlsSources{source}).firstExpiry(); time.Until(at).Round(day) != expiresInDays*day {
			t.Errorf("day %d: expires at %v, want day %d", days, at, expiresInDays)
		}
	}
	check(15, "", 30)
	check(17, "expires soon", 30)
	check(17, "", 30)
	check(31, "has expired", 30)
	reissue(t, dir, "n1", -day, 31*day)
	check(32, "has expired", 31)
	reissue(t, dir, "n1", -day, 60*day)
	check(33, "reloaded", 60)
	reissue(t, dir, "n1", -day, 20*day)
	check(34, "keeping the previous", 60)
	reissue(t, dir, "n1", 36*day, 90*day)
	check(35, "keeping the previous", 60)
	check(37, "reloaded", 90)
}

// The repair here keeps the file's identity, size and time, as chown does. Root could read it whatever its owner.
func TestCertificateThatFailedToLoadIsReadAgain(t *testing.T) {
	dir := t.TempDir()
	pki(t, dir, "init --days 100", "node --id n1 --host 127.0.0.1 --days 30")
	var log strings.Builder
	files := tlsFiles{Cert: dir + "/n1.crt", Key: dir + "/n1.key", CA: dir + "/ca.crt"}
	source, err := newTLSSource("cluster", files, hclog.New(&hclog.LoggerOptions{Output: &log}))
	if err != nil {
		t.Fatal(err)
	}
	reissue(t, dir, "n1", -day, 60*day)
	key, err := os.ReadFile(files.Key)
	if err != nil {
		t.Fatal(err)
	}
	for _, content := range [][]byte{make([]byte, len(key)), key} {
		stamp := time.Unix(1e9, 0)
		if err := errors.Join(os.WriteFile(files.Key, content, 0o600), os.Chtimes(files.Key, stamp, stamp)); err != nil {
			t.Fatal(err)
		}
		source.reload(time.Now())
		source.reload(time.Now())
	}
	if got := log.String(); strings.Count(got, "reload failed") != 1 || strings.Count(got, "reloaded the") != 1 {
		t.Errorf("the log has %q, want one failure and then one reload", got)
	}
}

func TestCAThatExpiresFirstIsReported(t *testing.T) {
	dir := t.TempDir()
	pki(t, dir, "init --days 100", "node --id n1 --host 127.0.0.1 --days 90")
	ca, err := tlsFiles{Cert: dir + "/ca.crt", Key: dir + "/ca.key"}.load()
	if err != nil {
		t.Fatal(err)
	}
	root := *ca.Certificates[0].Leaf
	root.NotAfter = time.Now().Add(5 * day) // "cert node" itself issues nothing that outlives its CA
	node, err := tlsFiles{Cert: dir + "/n1.crt", Key: dir + "/n1.key"}.load()
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AddCert(&root)
	if got := firstToExpire(node.Certificates[0], roots); got != &root {
		t.Errorf("got %v, which expires at %v", got.Subject, got.NotAfter)
	}
}

func TestIssuerOfTheAPICertificateIsWatched(t *testing.T) {
	dir := t.TempDir()
	pki(t, dir, "init --days 100", "node --id n1 --host 127.0.0.1 --days 90")
	ca, err := tlsFiles{Cert: dir + "/ca.crt", Key: dir + "/ca.key"}.load()
	if err != nil {
		t.Fatal(err)
	}
	pair := ca.Certificates[0]
	pair.Leaf.NotAfter = time.Now().Add(5 * day)
	issuer, err := x509.CreateCertificate(rand.Reader, pair.Leaf, pair.Leaf, pair.Leaf.PublicKey, pair.PrivateKey)
	leaf, errRead := os.ReadFile(dir + "/n1.crt")
	chain := append(leaf, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: issuer})...)
	if err := errors.Join(err, errRead, os.WriteFile(dir+"/chain.crt", chain, 0o600)); err != nil {
		t.Fatal(err)
	}
	source, err := newTLSSource("api", tlsFiles{Cert: dir + "/chain.crt", Key: dir + "/n1.key"}, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	if name, at := (tlsSources{source}).firstExpiry(); name != "API CA" || time.Until(at).Round(day) != 5*day {
		t.Errorf("the %s expires at %v", name, at)
	}
}

func TestNodeListShowsTheCommitWhereKnown(t *testing.T) {
	var out strings.Builder
	printNodes(&out, "", wireCluster(cluster.Status{Nodes: []cluster.NodeStatus{
		{ID: "n1", Version: "v0.3.0", Commit: "1a2b3c4d5e6f"}, {ID: "n2", Version: "v0.2.0"},
	}}).Nodes)
	if got := out.String(); !strings.Contains(got, " v0.3.0+1a2b3c4 ") || !strings.Contains(got, " v0.2.0 ") {
		t.Error(got)
	}
}

func TestStatusExplainsCertificatesAndUnreachableNodes(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	pki(t, dir, "init", "node --id n1 --host 127.0.0.1", "node --id n2 --host 127.0.0.1 --days 13",
		"node --id n3 --host 127.0.0.1")
	n := newNodes(t, "--cluster-tls-cert", dir+"/NODE.crt", "--cluster-tls-key", dir+"/NODE.key",
		"--cluster-tls-ca", dir+"/ca.crt")
	for i := range 3 {
		n.start(t, i)
	}
	// shows waits until a node's view matches, as JSON or as status and node list print it.
	shows := func(node int, pattern string) {
		t.Helper()
		c, want := n.client(t, node), regexp.MustCompile(pattern)
		eventually(t, pattern, func(ctx context.Context) error {
			seen, err := c.Cluster(ctx)
			var out strings.Builder
			writeJSON(&out, seen)
			printNodes(&out, "", seen.Nodes)
			if !want.MatchString(out.String()) {
				return errors.Join(err, errors.New(out.String()))
			}
			return nil
		})
	}
	n.ready(t, 0, 1, 2)
	shows(0, `n2 +\w+ +yes .*\n.*\nn2: its cluster certificate expires at 20\S+\n$`)
	n.running[1].awaitOutput(t, "the certificate expires soon", 1)

	n.running[2].signal(t, os.Kill)
	n.running[2].wait(t)
	shows(0, `n3: not responding: connection refused\n`)

	reissue(t, dir, "n3", -2*day, -day)
	n.start(t, 2)
	shows(0, `its certificate expired at \S+","cause":"certificate-expired","certificate_expires_at":"20`)
	shows(2, `n1: no response yet .*: it rejects the certificate of n3, which expired at`)
	shows(2, `n3: its cluster certificate expired at`)
	n.running[0].awaitOutput(t, "cause=certificate-expired", 1)
	n.running[2].awaitOutput(t, "the certificate has expired", 1)
}

func TestClusterCertificateThatPeersWouldRejectIsNotAdopted(t *testing.T) {
	dir, stranger := t.TempDir(), t.TempDir()
	pki(t, dir, "init", "node --id n1 --host 127.0.0.1", "node --id n2 --host 127.0.0.1", "node --id n* --host example.org")
	pki(t, stranger, "init", "node --id n1 --host 127.0.0.1")
	var log strings.Builder
	files := tlsFiles{Cert: dir + "/n1.crt", Key: dir + "/n1.key", CA: dir + "/ca.crt"}
	source, err := newTLSSource("cluster", files, hclog.New(&hclog.LoggerOptions{Output: &log}))
	if err != nil {
		t.Fatal(err)
	}
	source.check = cluster.Config{NodeID: "n1", ClusterAdvertise: "127.0.0.1:8401"}.CheckCertificate
	working := source.current()
	for _, step := range []struct{ from, logs string }{
		{dir + "/n2", "is for node n2"}, {dir + "/n", "127.0.0.1"}, {stranger + "/n1", "unknown authority"},
	} {
		log.Reset()
		if err := errors.Join(os.Rename(step.from+".crt", files.Cert), os.Rename(step.from+".key", files.Key)); err != nil {
			t.Fatal(err)
		}
		source.reload(time.Now())
		if got := log.String(); source.current() != working || !strings.Contains(got, step.logs) {
			t.Errorf("%s: the log has %q", step.from, got)
		}
	}
	if err := os.Rename(stranger+"/ca.crt", files.CA); err != nil {
		t.Fatal(err)
	}
	if source.reload(time.Now()); source.current() == working {
		t.Errorf("a certificate with its CA was not adopted: %s", &log)
	}
}
