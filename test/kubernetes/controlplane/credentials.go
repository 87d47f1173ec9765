package controlplane

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"net"
	"net/http"
	"os"
	"testing"
	"time"
)

// KubeconfigFor returns the path of a kubeconfig file that presents a bearer token to this server.
func (s *Server) KubeconfigFor(t testing.TB, token string) string {
	t.Helper()
	return s.kubeconfig(t, map[string]string{"token": token})
}

func (s *Server) kubeconfig(t testing.TB, user map[string]string) string {
	entry := func(kind string, value map[string]string) []any {
		return []any{map[string]any{"name": "test", kind: value}}
	}
	file, err := os.CreateTemp(s.plane.dir, "kubeconfig-")
	must(t, err)
	must(t, json.NewEncoder(file).Encode(map[string]any{
		"apiVersion": "v1", "kind": "Config", "current-context": "test",
		"clusters": entry("cluster", map[string]string{"server": s.URL, "certificate-authority": s.plane.CAFile}),
		"users":    entry("user", user),
		"contexts": entry("context", map[string]string{"cluster": "test", "user": "test"}),
	}))
	must(t, file.Close())
	return file.Name()
}

// writeCredentials creates the CA, the certificates of the servers and the administrator, and the key that signs
// service-account tokens.
func (p *Plane) writeCredentials(t testing.TB) {
	ca := p.issue(t, "ca", nil, &x509.Certificate{
		Subject: pkix.Name{CommonName: "kubernetes"}, IsCA: true, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageCertSign,
	})
	p.issue(t, "server", ca, &x509.Certificate{
		Subject:     pkix.Name{CommonName: "kube-apiserver"},
		DNSNames:    []string{"localhost", "kubernetes.default.svc", "kubernetes.default.svc.cluster.local"},
		IPAddresses: []net.IP{net.ParseIP(p.ip), net.IPv4(10, 96, 0, 1)}, // the first of ServiceRange
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	})
	admin := p.issue(t, "admin", ca, &x509.Certificate{
		Subject:     pkix.Name{CommonName: "admin", Organization: []string{"system:masters"}},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	})
	roots := x509.NewCertPool()
	roots.AddCert(ca.Leaf)
	p.client = &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{*admin}},
	}}
	t.Cleanup(p.client.CloseIdleConnections)

	// Clusters usually sign tokens with RSA.
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	must(t, err)
	p.writePEM(t, "tokens.key", "RSA PRIVATE KEY", x509.MarshalPKCS1PrivateKey(key))
}

// issue writes NAME.crt and NAME.key. Without a CA, the certificate is self-signed.
func (p *Plane) issue(t testing.TB, name string, ca *tls.Certificate, template *x509.Certificate) *tls.Certificate {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	template.NotBefore, template.NotAfter = time.Now().Add(-time.Hour), time.Now().Add(24*time.Hour)
	parent, signer := template, crypto.PrivateKey(key)
	if ca != nil {
		parent, signer = ca.Leaf, ca.PrivateKey
	}
	certDER, err := x509.CreateCertificate(rand.Reader, template, parent, key.Public(), signer)
	must(t, err)
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	must(t, err)
	pair, err := tls.LoadX509KeyPair(
		p.writePEM(t, name+".crt", "CERTIFICATE", certDER), p.writePEM(t, name+".key", "PRIVATE KEY", keyDER))
	must(t, err)
	return &pair
}

func (p *Plane) writePEM(t testing.TB, name, kind string, der []byte) (path string) {
	must(t, os.WriteFile(p.file(name), pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600))
	return p.file(name)
}
