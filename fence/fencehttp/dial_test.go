package fencehttp_test

import (
	"crypto/tls"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/highwater/highwater/fence/fencehttp"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/h2test"
)

// startSecure starts a service that offers HTTP/2, and makes the default transport trust it.
func startSecure(t *testing.T, s *service) func(*fencehttp.Config) {
	return secure(t, httptest.NewUnstartedServer(s))
}

func secure(t *testing.T, server *httptest.Server) func(*fencehttp.Config) {
	server.EnableHTTP2, server.TLS = true, &tls.Config{NextProtos: []string{"h2", "http/1.1"}}
	h2test.Track(server.Config)
	server.StartTLS()
	t.Cleanup(server.Close)
	standard := http.DefaultTransport
	t.Cleanup(func() { http.DefaultTransport = standard })
	http.DefaultTransport = server.Client().Transport
	return func(c *fencehttp.Config) { c.Target = server.URL }
}

func TestOnlyHTTP1AndS3RuleOutHTTP2(t *testing.T) {
	for _, c := range []struct {
		http1, s3 bool
		want      int
	}{{false, false, 2}, {true, false, 1}, {false, true, 1}} {
		s := newService(t)
		p := start(t, s, startSecure(t, s), func(config *fencehttp.Config) { config.HTTP1, config.S3 = c.http1, c.s3 })
		for _, header := range []string{"Accept", "If-Match"} {
			p.want("200", "PUT", "/invoices/B", "x", token(42, header, "*"))
			if got := s.last(t).ProtoMajor; got != c.want {
				t.Errorf("with HTTP1 %v, S3 %v and %s, the service got HTTP/%d, want %d", c.http1, c.s3, header, got, c.want)
			}
		}
		p.want("200", "GET", "/feed", "", headers("Connection", "Upgrade", "Upgrade", "websocket"))
	}
}

func TestProxyClosesAnIdleConnectionToTheService(t *testing.T) {
	for _, http1 := range []bool{false, true} {
		s, closed := newService(t), make(chan struct{}, 1)
		server := httptest.NewUnstartedServer(s) // it has no idle timeout
		server.Config.ConnState = func(_ net.Conn, state http.ConnState) {
			if state == http.StateClosed {
				closed <- struct{}{}
			}
		}
		start(t, s, secure(t, server), func(c *fencehttp.Config) { c.HTTP1 = http1 }).put("200", "x", 42)
		select {
		case <-closed:
		case <-time.After(time.Minute): // net/http's default is 90 s
			t.Errorf("with HTTP1 %v, the connection is still open after a minute", http1)
		}
	}
}

func TestUntrustedServiceGetsNoRequest(t *testing.T) {
	s := newService(t)
	server := httptest.NewUnstartedServer(s)
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	for _, http1 := range []bool{false, true} {
		start(t, s, func(c *fencehttp.Config) { c.Target, c.HTTP1 = server.URL, http1 }).put("502 backend-failed", "x", 42)
	}
}

func TestFailedHandshakeIsLoggedButAPortCheckIsNot(t *testing.T) {
	server := httptest.NewTLSServer(nil)
	defer server.Close()
	var logged testkit.Output
	p := start(t, newService(t), func(c *fencehttp.Config) {
		c.TLS, c.Logger = server.TLS, hclog.New(&hclog.LoggerOptions{Output: &logged})
	})
	p.serve()
	check := p.dial("").(*net.TCPConn)
	check.CloseWrite()
	io.Copy(io.Discard, check)
	conn := p.dial("")
	tls.Client(conn, &tls.Config{ServerName: "other"}).Handshake()
	io.Copy(io.Discard, conn)
	if got := logged.String(); strings.Count(got, "handshake failed") != 1 || !strings.Contains(got, "bad certificate") {
		t.Errorf("the log is\n%swant one failed handshake, for a bad certificate", got)
	}
}

// peers records the address from which each request reaches the service. The header X-Hang makes it hang, and X-Fail
// fail.
func peers(s *service) <-chan string {
	from := make(chan string, 100)
	s.handler = func(w http.ResponseWriter, r *http.Request) {
		from <- r.RemoteAddr
		switch r.Header.Get("X-Hang") {
		case "within the response":
			http.NewResponseController(w).Flush()
			fallthrough
		case "before the response":
			<-r.Context().Done()
		}
		switch r.Header.Get("X-Fail") {
		case "within the response":
			http.NewResponseController(w).Flush()
			fallthrough
		case "before the response":
			panic(http.ErrAbortHandler)
		}
	}
	return from
}

// A connection whose peer has died looks like one with a request that hangs.
func TestHTTP2ConnectionIsReusedOnlyAfterACompleteResponse(t *testing.T) {
	for _, hang := range []string{"before the response", "within the response"} {
		s := newService(t)
		from := peers(s)
		p := start(t, s, startSecure(t, s))
		hung := p.begin("GET", "/invoices/B", "", headers("X-Hang", hang))
		suspect := receive(t, from)
		write := func() string {
			p.put("200", "x", 42)
			return receive(t, from)
		}
		if write() == suspect {
			t.Errorf("a write shared the connection of a request that hangs %s", hang)
		}
		testkit.Until(t, "an idle connection to be reused", func() bool {
			previous := write()
			return write() == previous
		})
		hung.cancel()
		receive(t, hung.err)
		for range 20 {
			if write() == suspect {
				t.Fatalf("a write reused the connection of a request that hung %s", hang)
			}
		}
	}
}

func TestHTTP2ConnectionIsNotReusedAfterAFailedRequest(t *testing.T) {
	for _, failure := range []string{"before the response", "within the response"} {
		s := newService(t)
		from := peers(s)
		p := start(t, s, startSecure(t, s))
		got, err := send(t.Context(), "GET", p.url+"/invoices/B", "", headers("X-Fail", failure))
		if err == nil && !got.is("502 backend-failed") {
			t.Fatalf("a request that fails %s got %v, want an error", failure, got)
		}
		p.put("200", "x", 42)
		if failed, next := receive(t, from), receive(t, from); next == failed {
			t.Errorf("a write reused the connection of a request that failed %s", failure)
		}
	}
}
