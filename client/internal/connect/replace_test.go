package connect

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
)

// tunnels returns the URL of an HTTP proxy that leads to target.
func tunnels(t *testing.T, target string) *url.URL {
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		near, _, _ := http.NewResponseController(w).Hijack()
		defer near.Close()
		far, err := net.Dial("tcp", target)
		if err != nil {
			return
		}
		io.WriteString(near, "HTTP/1.1 200 OK\r\n\r\n")
		go func() { io.Copy(far, near); far.Close() }()
		io.Copy(near, far)
	}))
	t.Cleanup(proxy.Close)
	return &url.URL{Scheme: "http", Host: proxy.Listener.Addr().String()}
}

func TestSuspectConnectionIsGivenUpOnlyForOneThatPassesTLS(t *testing.T) {
	for _, route := range []string{"direct", "proxy"} {
		for _, expires := range []string{"server", "client", "nothing"} {
			t.Run(route+"/"+expires, func(t *testing.T) {
				t.Parallel()
				var late atomic.Bool
				server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					io.WriteString(w, r.RemoteAddr)
				}))
				server.Config.ErrorLog = log.New(io.Discard, "", 0)
				server.TLS = &tls.Config{ClientAuth: tls.RequestClientCert, VerifyPeerCertificate: func([][]byte, [][]*x509.Certificate) error {
					if late.Load() && expires == "client" {
						return errors.New("expired")
					}
					return nil
				}}
				server.StartTLS()
				defer server.Close()
				config := server.Client().Transport.(*http.Transport).TLSClientConfig.Clone()
				if expires == "server" {
					config.Time = func() time.Time {
						if late.Load() {
							return server.Certificate().NotAfter.Add(time.Second)
						}
						return time.Now()
					}
				} else {
					config.Certificates = server.TLS.Certificates
				}
				p := NewPool(NewDialer(t.Context(), func() {}), 0, config, 0)
				defer p.CloseIdleConnections()
				if route == "proxy" {
					p.newest.Proxy = http.ProxyURL(tunnels(t, server.Listener.Addr().String()))
				}
				first := get(t, p, server.URL)
				late.Store(true)
				p.replace(make(chan struct{}))
				if last := get(t, p, server.URL); (last == first) != (expires != "nothing") {
					t.Errorf("used %s, then %s", first, last)
				}
			})
		}
	}
}

// A balancer may pick a frozen node, which accepts a connection and then stays silent.
func TestSilentHandshakeDoesNotDelayTheNextReplacement(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		io.WriteString(w, r.RemoteAddr)
	}))
	defer server.Close()
	d := NewDialer(t.Context(), func() {})
	var dials atomic.Int64
	silent, frozen := net.Pipe()
	defer frozen.Close()
	connect := d.connect
	d.connect = func(ctx context.Context, network, address string) (net.Conn, error) {
		if dials.Add(1) == 2 {
			return unclosable{silent}, nil
		}
		return connect(ctx, network, address)
	}
	p := NewPool(d, 0, server.Client().Transport.(*http.Transport).TLSClientConfig, 0)
	defer p.CloseIdleConnections()
	first := get(t, p, server.URL)
	testkit.Until(t, "a new connection", func() bool {
		p.Suspect()
		return get(t, p, server.URL) != first
	})
}

// unclosable is a connection whose handshake outlasts any timeout.
type unclosable struct{ net.Conn }

func (unclosable) Close() error { return nil }
