//go:build slow

package java

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit/testbin"
)

// startTLSGateway starts a proxy that requires a client certificate and closes each connection. It writes its URL, its
// new CA and a client's files to dir. For the host localhost, it requires SNI.
func startTLSGateway(t *testing.T, node, dir, host string, protocol uint16) {
	highwater := testbin.Current(t)
	target, err := url.Parse(node)
	must(t, err)
	proxy := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(target) }}
	run(t, nil, highwater, "cert", "init", "--dir", dir)
	run(t, nil, highwater, "cert", "node", "--dir", dir, "--id", "n1", "--host", host)
	run(t, nil, highwater, "cert", "client", "--dir", dir, "--name", "app")
	pair, err := tls.LoadX509KeyPair(dir+"/n1.crt", dir+"/n1.key")
	must(t, err)
	ca, err := os.ReadFile(dir + "/ca.crt")
	must(t, err)
	gateway := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Header.Del("Authorization")
		w.Header().Set("Padding", strings.Repeat("x", 50_000)) // spans several TLS records
		proxy.ServeHTTP(w, r)
	}))
	gateway.TLS = &tls.Config{
		Certificates: []tls.Certificate{pair}, MaxVersion: protocol,
		ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: x509.NewCertPool(),
	}
	gateway.TLS.ClientCAs.AppendCertsFromPEM(ca)
	gateway.TLS.VerifyConnection = func(state tls.ConnectionState) error {
		if host == "localhost" && state.ServerName != host {
			return fmt.Errorf("the server name is %q, want %q", state.ServerName, host)
		}
		return nil
	}
	gateway.Config.SetKeepAlivesEnabled(false)
	gateway.Config.ErrorLog = log.New(io.Discard, "", 0)
	gateway.StartTLS()
	t.Cleanup(gateway.Close)
	address := gateway.URL
	if host == "localhost" {
		address = strings.Replace(address, "127.0.0.1", host, 1)
	}
	must(t, os.WriteFile(dir+"/url", []byte(address), 0o600))
}

// writeKeyFormats writes a file with a certificate and its TLS key for each of PKCS #1, SEC 1 and PKCS #8.
func writeKeyFormats(t *testing.T, dir string) {
	must(t, os.Mkdir(dir, 0o700))
	write := func(name, label string, key crypto.Signer, encoded []byte) {
		template := &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotBefore: time.Now(), NotAfter: time.Now()}
		cert, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
		must(t, err)
		text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: label, Bytes: encoded})...)
		must(t, os.WriteFile(dir+"/"+name, text, 0o600))
	}
	rsaKey, err := rsa.GenerateKey(rand.Reader, 2048)
	must(t, err)
	write("rsa", "RSA PRIVATE KEY", rsaKey, x509.MarshalPKCS1PrivateKey(rsaKey))

	ecKey, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	encoded, err := x509.MarshalECPrivateKey(ecKey)
	must(t, err)
	write("ec", "EC PRIVATE KEY", ecKey, encoded)

	edKey := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	encoded, err = x509.MarshalPKCS8PrivateKey(edKey)
	must(t, err)
	write("ed25519", "PRIVATE KEY", edKey, encoded)
}
