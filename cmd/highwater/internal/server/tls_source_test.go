package server

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/highwater/highwater/cluster"
	"github.com/highwater/highwater/cmd/highwater/internal/certs"
	"github.com/highwater/highwater/cmd/highwater/internal/setting"
)

func TestCertificateLifeInTheLog(t *testing.T) {
	dir := newCA(t, "n1")
	var log strings.Builder
	files := setting.TLSFiles{Cert: dir + "/n1.crt", Key: dir + "/n1.key", CA: dir + "/ca.crt"}
	source, err := newTLSSource("cluster", files, hclog.New(&hclog.LoggerOptions{Output: &log}))
	must(t, err)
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
	dir := newCA(t, "n1")
	var log strings.Builder
	files := setting.TLSFiles{Cert: dir + "/n1.crt", Key: dir + "/n1.key", CA: dir + "/ca.crt"}
	source, err := newTLSSource("cluster", files, hclog.New(&hclog.LoggerOptions{Output: &log}))
	must(t, err)
	reissue(t, dir, "n1", -day, 60*day)
	key, err := os.ReadFile(files.Key)
	must(t, err)
	for _, content := range [][]byte{make([]byte, len(key)), key} {
		stamp := time.Unix(1e9, 0)
		must(t, errors.Join(os.WriteFile(files.Key, content, 0o600), os.Chtimes(files.Key, stamp, stamp)))
		source.reload(time.Now())
		source.reload(time.Now())
	}
	if got := log.String(); strings.Count(got, "reload failed") != 1 || strings.Count(got, "reloaded the") != 1 {
		t.Errorf("the log has %q, want one failure and then one reload", got)
	}
}

func TestCAThatExpiresFirstIsReported(t *testing.T) {
	dir := newCA(t, "n1")
	ca, err := setting.TLSFiles{Cert: dir + "/ca.crt", Key: dir + "/ca.key"}.Load()
	must(t, err)
	root := *ca.Certificates[0].Leaf
	root.NotAfter = time.Now().Add(5 * day) // "cert node" itself issues nothing that outlives its CA
	node, err := setting.TLSFiles{Cert: dir + "/n1.crt", Key: dir + "/n1.key"}.Load()
	must(t, err)
	roots := x509.NewCertPool()
	roots.AddCert(&root)
	if got := firstToExpire(node.Certificates[0], roots); got != &root {
		t.Errorf("got %v, which expires at %v", got.Subject, got.NotAfter)
	}
}

func TestIssuerOfTheAPICertificateIsWatched(t *testing.T) {
	dir := newCA(t, "n1")
	ca, err := setting.TLSFiles{Cert: dir + "/ca.crt", Key: dir + "/ca.key"}.Load()
	must(t, err)
	pair := ca.Certificates[0]
	pair.Leaf.NotAfter = time.Now().Add(5 * day)
	issuer, err := x509.CreateCertificate(rand.Reader, pair.Leaf, pair.Leaf, pair.Leaf.PublicKey, pair.PrivateKey)
	leaf, errRead := os.ReadFile(dir + "/n1.crt")
	chain := append(leaf, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: issuer})...)
	must(t, errors.Join(err, errRead, os.WriteFile(dir+"/chain.crt", chain, 0o600)))
	source, err := newTLSSource("api", setting.TLSFiles{Cert: dir + "/chain.crt", Key: dir + "/n1.key"}, hclog.NewNullLogger())
	must(t, err)
	if name, at := (tlsSources{source}).firstExpiry(); name != "API CA" || time.Until(at).Round(day) != 5*day {
		t.Errorf("the %s expires at %v", name, at)
	}
}

func TestClusterCertificateThatPeersWouldRejectIsNotAdopted(t *testing.T) {
	dir, stranger := newCA(t, "n1", "n2"), newCA(t, "n1")
	install(t, dir, "n", certs.Node("n*", []string{"example.org"}, 30))
	var log strings.Builder
	files := setting.TLSFiles{Cert: dir + "/n1.crt", Key: dir + "/n1.key", CA: dir + "/ca.crt"}
	source, err := newTLSSource("cluster", files, hclog.New(&hclog.LoggerOptions{Output: &log}))
	must(t, err)
	source.check = cluster.Config{NodeID: "n1", ClusterAdvertise: "127.0.0.1:8401"}.CheckCertificate
	working := source.current()
	for _, step := range []struct{ from, logs string }{
		{dir + "/n2", "is for node n2"}, {dir + "/n", "127.0.0.1"}, {stranger + "/n1", "unknown authority"},
	} {
		log.Reset()
		must(t, errors.Join(os.Rename(step.from+".crt", files.Cert), os.Rename(step.from+".key", files.Key)))
		source.reload(time.Now())
		if got := log.String(); source.current() != working || !strings.Contains(got, step.logs) {
			t.Errorf("%s: the log has %q", step.from, got)
		}
	}
	must(t, os.Rename(stranger+"/ca.crt", files.CA))
	source.reload(time.Now())
	if source.current() == working {
		t.Errorf("a certificate with its CA was not adopted: %s", &log)
	}
}

// A replaced certificate serves the next connection, and an invalid one leaves the old one in effect.
func TestCertificateReloadAdoptsOnlyValidFiles(t *testing.T) {
	dir, other := newCA(t, "n1"), newCA(t, "n1")
	files := setting.TLSFiles{Cert: filepath.Join(dir, "n1.crt"), Key: filepath.Join(dir, "n1.key")}
	source, err := newTLSSource("api", files, hclog.NewNullLogger())
	must(t, err)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer listener.Close()
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			tls.Server(conn, source.server()).Handshake()
			conn.Close()
		}
	}()
	roots := func(dir string) *tls.Config {
		config, err := setting.TLSFiles{CA: filepath.Join(dir, "ca.crt")}.Load()
		must(t, err)
		return config
	}
	connects := func(dir string) bool {
		source.reload(time.Now())
		conn, err := tls.Dial("tcp", listener.Addr().String(), roots(dir))
		if err == nil {
			conn.Close()
		}
		return err == nil
	}
	replace := func(name string, data []byte) {
		t.Helper()
		path := filepath.Join(dir, name)
		must(t, os.WriteFile(path+".new", data, 0o600))
		must(t, os.Rename(path+".new", path))
	}
	read := func(name string) []byte {
		data, err := os.ReadFile(filepath.Join(other, name))
		must(t, err)
		return data
	}

	if !connects(dir) || connects(other) {
		t.Fatal("it does not show the certificate of the files")
	}
	replace("n1.crt", read("n1.crt")) // its TLS key is the old certificate's
	if !connects(dir) || connects(other) {
		t.Error("a certificate without its key was taken")
	}
	replace("n1.key", read("n1.key"))
	if connects(dir) || !connects(other) {
		t.Error("the new certificate is not in force")
	}
	replace("n1.crt", []byte("nothing"))
	if !connects(other) {
		t.Error("a broken file has put the good one out of force")
	}
}
