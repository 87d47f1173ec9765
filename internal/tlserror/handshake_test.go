package tlserror

import (
	"crypto/tls"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

// A rejected certificate counts as proof that no server has read a request, and crypto/tls reports a peer's alert only
// as text. So this checks real handshakes.
func TestRejectionsByCryptoTLSAreRecognized(t *testing.T) {
	for name, c := range map[string]struct {
		change        func(client, server *tls.Config)
		alert, expiry bool
	}{
		"an untrusted server": {change: func(client, _ *tls.Config) { client.RootCAs = nil }},
		"no certificate":      {change: func(client, _ *tls.Config) { client.Certificates = nil }, alert: true},
		"an expired client": {change: func(_, server *tls.Config) {
			server.Time = func() time.Time { return time.Now().AddDate(100, 0, 0) }
		}, alert: true, expiry: true},
	} {
		t.Run(name, func(t *testing.T) {
			issuer := httptest.NewTLSServer(nil)
			issuer.Close()
			client := issuer.Client().Transport.(*http.Transport).TLSClientConfig.Clone()
			client.Certificates = issuer.TLS.Certificates
			server := httptest.NewUnstartedServer(http.NotFoundHandler())
			server.Config.ErrorLog = log.New(io.Discard, "", 0)
			server.TLS = &tls.Config{ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: client.RootCAs}
			c.change(client, server.TLS)
			server.StartTLS()
			defer server.Close()
			conn, err := tls.Dial("tcp", server.Listener.Addr().String(), client)
			if err == nil {
				defer conn.Close()
				_, err = conn.Read(make([]byte, 1))
			}
			rejection := RejectedCertificate(err)
			alert, isAlert := rejection.(*net.OpError)
			if rejection == nil || isAlert != c.alert || isAlert && IsExpiry(alert) != c.expiry {
				t.Errorf("%v gave %v, want a rejection; an alert: %t; an expiry: %t", err, rejection, c.alert, c.expiry)
			}
		})
	}
}
