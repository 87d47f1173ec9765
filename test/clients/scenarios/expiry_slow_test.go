//go:build slow

package scenarios

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit/testbin"
)

// expiredCopy returns a node's certificate as its CA would have issued it long ago.
func expiredCopy(t *testing.T, node, ca tls.Certificate) tls.Certificate {
	template := *node.Leaf
	template.NotBefore, template.NotAfter = time.Now().Add(-2*time.Hour), time.Now().Add(-time.Hour)
	der, err := x509.CreateCertificate(rand.Reader, &template, ca.Leaf, node.Leaf.PublicKey, ca.PrivateKey)
	must(t, err)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: node.PrivateKey}
}

// After the expiry, each connection refuses one request, so that its client tries to replace it. In TLS 1.3, a client
// finishes its handshake before the server has checked its certificate.
func TestLeaseOutlivesACertificate(t *testing.T) {
	takesSeconds(t)
	dir, c := t.TempDir(), startCluster(t, 1)
	run(t, nil, testbin.Current(t), "cert", "init", "--dir", dir)
	run(t, nil, testbin.Current(t), "cert", "node", "--dir", dir, "--id", "n1", "--host", "127.0.0.1")
	run(t, nil, testbin.Current(t), "cert", "client", "--dir", dir, "--name", "app")
	load := func(name string) tls.Certificate {
		pair, err := tls.LoadX509KeyPair(dir+"/"+name+".crt", dir+"/"+name+".key")
		must(t, err)
		return pair
	}
	node, ca := load("n1"), load("ca")
	proxy := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(&url.URL{Scheme: "http", Host: c.Addr(0)}) }}
	var expired atomic.Bool
	var refused sync.Map
	var holders workers
	for owner, expire := range map[string]func(*tls.Config){
		"node":   func(config *tls.Config) { config.Certificates = []tls.Certificate{expiredCopy(t, node, ca)} },
		"client": func(config *tls.Config) { config.Time = func() time.Time { return time.Now().AddDate(100, 0, 0) } },
	} {
		before := &tls.Config{
			Certificates: []tls.Certificate{node}, SessionTicketsDisabled: true,
			ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: x509.NewCertPool(),
		}
		before.ClientCAs.AddCert(ca.Leaf)
		after := before.Clone()
		expire(after)
		gateway := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if expired.Load() {
				if _, again := refused.LoadOrStore(r.RemoteAddr, true); !again {
					w.Header().Set("Content-Type", "application/problem+json")
					w.WriteHeader(http.StatusServiceUnavailable)
					io.WriteString(w, `{"type":"urn:highwater:problem:no-leader","status":503,"applied":"no"}`)
					return
				}
			}
			proxy.ServeHTTP(w, r)
		}))
		gateway.TLS = &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			if expired.Load() {
				return after, nil
			}
			return before, nil
		}}
		gateway.Config.ErrorLog = log.New(io.Discard, "", 0)
		gateway.StartTLS()
		t.Cleanup(gateway.Close)
		for _, l := range languages(t) {
			l.name += "-after-" + owner
			holders = append(holders, l.start(t, renewing, endpoints(gateway.URL), "HIGHWATER_TLS_CA="+dir+"/ca.crt",
				"HIGHWATER_TLS_CERT="+dir+"/app.crt", "HIGHWATER_TLS_KEY="+dir+"/app.key"))
		}
	}
	holders.expect("held")
	expired.Store(true)
	c.outlast(2 * ttl)
	c.finish(holders)
}
