package main

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"path/filepath"
	"testing"
)

// A node's certificate is valid for servers and clients, and a client's only for clients. Only the former names a node.
func TestCertificatesHaveTheUsagesOfTheirRole(t *testing.T) {
	dir := t.TempDir()
	pki(t, dir, "init", "node --id n1 --host n1.example.org --host ::1")
	expect(t, exitDone, "", "cert", "client", "--dir", dir, "--name", "svc a")
	roots := x509.NewCertPool()
	ca, err := os.ReadFile(filepath.Join(dir, "ca.crt"))
	if err != nil || !roots.AppendCertsFromPEM(ca) {
		t.Fatal(err, "ca.crt is no certificate")
	}
	for _, c := range []struct {
		name       string
		serves     bool
		uris       int
		hosts, not []string
	}{
		{name: "n1", serves: true, uris: 1, hosts: []string{"n1.example.org", "::1"}, not: []string{"n2.example.org", "127.0.0.1"}},
		{name: "svc a"},
	} {
		pair, err := tls.LoadX509KeyPair(filepath.Join(dir, c.name+".crt"), filepath.Join(dir, c.name+".key"))
		must(t, err)
		verify := func(usage x509.ExtKeyUsage) error {
			_, err := pair.Leaf.Verify(x509.VerifyOptions{Roots: roots, KeyUsages: []x509.ExtKeyUsage{usage}})
			return err
		}
		if err := verify(x509.ExtKeyUsageClientAuth); err != nil {
			t.Errorf("%s: %v", c.name, err)
		}
		if err := verify(x509.ExtKeyUsageServerAuth); (err == nil) != c.serves {
			t.Errorf("%s as a server: %v", c.name, err)
		}
		if len(pair.Leaf.URIs) != c.uris || c.uris == 1 && pair.Leaf.URIs[0].String() != "urn:highwater:node:n1" {
			t.Errorf("%s: URIs %v", c.name, pair.Leaf.URIs)
		}
		for _, host := range c.hosts {
			if err := pair.Leaf.VerifyHostname(host); err != nil {
				t.Errorf("%s: %v", c.name, err)
			}
		}
		for _, host := range c.not {
			if pair.Leaf.VerifyHostname(host) == nil {
				t.Errorf("%s is valid for %s", c.name, host)
			}
		}
		info, err := os.Stat(filepath.Join(dir, c.name+".key"))
		if err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s.key: mode %v, %v", c.name, info.Mode(), err)
		}
	}
}
