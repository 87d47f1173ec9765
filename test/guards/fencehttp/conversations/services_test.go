package conversations

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/url"
	"testing"

	"github.com/highwater/highwater/internal/testkit/h2test"
)

// ability is a set of things that a service can do. Every service stores what is PUT, returns it, and refuses
// If-None-Match for an object that exists, without reading the body.
type ability int

const (
	store    ability = 1 << iota // it is an S3 store, and its proxy needs --s3
	scripted                     // it has the behaviours of handler, possibly behind a gateway
	duplex                       // it has the behaviour "echo", and sends each piece at once
	exposed                      // handler has the connection itself
	http2
	retiring  // it retires a connection after 1,000 requests
	patient   // it is a store that lets an upload pause for over 30 s
	impatient // it is a store that responds with 503 to such a pause
)

// services has more rows in the slow tier.
var services = map[string]func(*testing.T, *site) *service{
	"Go, HTTP 1.1":          func(t *testing.T, s *site) *service { return s.startGo(t, 0) },
	"Go, HTTP 1.1 with TLS": func(t *testing.T, s *site) *service { return s.startGo(t, 0, "http/1.1") },
	"Go, HTTP 2":            func(t *testing.T, s *site) *service { return s.startGo(t, http2, "h2", "http/1.1") },
}

type service struct {
	ability
	url     *url.URL
	roots   *x509.CertPool
	handler *handler // it sees no request unless the service is scripted
	direct  *http.Transport
}

func (a ability) has(wanted ability) bool { return a&wanted == wanted }

func (s *site) newService(t *testing.T, address string, a ability) *service {
	u, err := url.Parse(address)
	must(t, err)
	service := &service{ability: a, url: u, roots: s.roots, handler: new(handler)}
	service.direct = service.transport()
	service.direct.MaxConnsPerHost, service.direct.ForceAttemptHTTP2 = 2, false
	t.Cleanup(service.direct.CloseIdleConnections)
	return service
}

func (s *service) transport() *http.Transport {
	return &http.Transport{TLSClientConfig: &tls.Config{RootCAs: s.roots}, ForceAttemptHTTP2: true, DisableCompression: true}
}

// startGo uses TLS if it has protocols to offer.
func (s *site) startGo(t *testing.T, a ability, protocols ...string) *service {
	h := new(handler)
	server := httptest.NewUnstartedServer(h)
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	h2test.Track(server.Config)
	if protocols == nil {
		server.Start()
	} else {
		pair, err := tls.LoadX509KeyPair(s.cert, s.key)
		must(t, err)
		server.EnableHTTP2, server.TLS = a.has(http2), &tls.Config{Certificates: []tls.Certificate{pair}, NextProtos: protocols}
		server.StartTLS()
	}
	t.Cleanup(func() {
		server.CloseClientConnections()
		server.Close()
	})
	service := s.newService(t, server.URL, a|scripted|duplex|exposed)
	service.handler = h
	return service
}
