package fencehttp_test

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// pipes is a listener in memory.
type pipes struct {
	net.Listener
	accepted chan net.Conn
	dials    atomic.Int32
}

func (l *pipes) Addr() net.Addr { return new(net.TCPAddr) }
func (l *pipes) Close() error   { close(l.accepted); return nil }

func (l *pipes) Accept() (net.Conn, error) {
	if conn, open := <-l.accepted; open {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func (l *pipes) dial(context.Context, string, string) (net.Conn, error) {
	near, far := net.Pipe()
	l.dials.Add(1)
	l.accepted <- far
	return near, nil
}

// simulateConnections gives a proxy its default transport, and a service that never closes a connection. That responds
// with the status in X-Status, and the length in X-Length.
func simulateConnections(t *testing.T, target string, s3 bool, test func(p *simulated, dials func() int)) {
	certified := httptest.NewTLSServer(nil)
	certified.Close()
	standard := http.DefaultTransport
	defer func() { http.DefaultTransport = standard }()
	simulate(t, func(t *testing.T, p *simulated) {
		l := &pipes{accepted: make(chan net.Conn)}
		server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			io.Copy(io.Discard, r.Body)
			if status, err := strconv.Atoi(r.Header.Get("X-Status")); err == nil {
				w.Header()["Content-Length"] = r.Header["X-Length"]
				w.WriteHeader(status)
				return
			}
			io.WriteString(w, "content")
		})}
		if target == withHTTP2 {
			server.TLSConfig = &tls.Config{Certificates: certified.TLS.Certificates}
			go server.ServeTLS(l, "", "")
		} else {
			go server.Serve(l)
		}
		trust := certified.Client().Transport.(*http.Transport).TLSClientConfig
		http.DefaultTransport = &http.Transport{DialContext: l.dial, TLSClientConfig: trust.Clone(), ForceAttemptHTTP2: true}
		p.config.Target, p.config.Transport, p.config.S3 = target, nil, s3
		p.restart()
		test(p, func() int { return int(l.dials.Load()) })
		p.wantMetrics("quarantined_resources 0")
		time.Sleep(time.Minute) // for the idle connections
		server.Close()
	})
}

const withHTTP1, withHTTP2 = "http://example.com", "https://example.com" // the name of httptest's certificate

func TestConnectionIsReusedForLessThanASecond(t *testing.T) {
	const writes = 20
	for _, target := range []string{withHTTP1, withHTTP2} {
		for pause, want := range map[time.Duration]int{time.Second - 1: 1, time.Second: writes, 3 * time.Second: writes} {
			simulateConnections(t, target, false, func(p *simulated, dials func() int) {
				for range writes {
					p.put("200", 42)
					time.Sleep(pause)
				}
				if dials() != want {
					t.Errorf("writes to %s every %v used %d connections, want %d", target, pause, dials(), want)
				}
			})
		}
	}
}

// lateReader is a client that reads a response after 3 s.
type lateReader struct{ *httptest.ResponseRecorder }

func (w lateReader) WriteHeader(int) { time.Sleep(3 * time.Second) }

func TestReuseCountsFromTheStartOfTheResponse(t *testing.T) {
	for _, target := range []string{withHTTP1, withHTTP2} {
		simulateConnections(t, target, false, func(p *simulated, dials func() int) {
			p.ServeHTTP(lateReader{httptest.NewRecorder()}, httptest.NewRequest("GET", "/invoices/B", nil))
			p.put("200", 42)
			if dials() != 2 {
				t.Errorf("a write to %s reused the connection of a late download, want a new one", target)
			}
		})
	}
}

func TestConnectionIsReusedUnlessTheServiceMayCloseItUnannounced(t *testing.T) {
	for _, c := range []struct {
		target         string
		s3             bool
		method, status string
		header         []string
		reused         bool
	}{
		{withHTTP1, false, "PUT", "500", nil, false},
		{withHTTP1, false, "GET", "500", nil, false},
		{withHTTP2, false, "PUT", "500", nil, true},
		{withHTTP1, false, "PUT", "412", []string{"If-Match", "*"}, true},
		{withHTTP1, true, "PUT", "412", []string{"If-Match", "*"}, false},
		{withHTTP1, true, "DELETE", "404", []string{"If-None-Match", "*"}, false},
		{withHTTP1, true, "PUT", "200", []string{"If-None-Match", "*"}, true},
		{withHTTP1, true, "GET", "412", []string{"If-Match", "*"}, true},
		{withHTTP1, true, "PUT", "404", nil, true},
		{withHTTP2, false, "GET", "304", []string{"X-Length", "7"}, true},
		{withHTTP2, false, "PUT", "204", []string{"X-Length", "7"}, true},
	} {
		simulateConnections(t, c.target, c.s3, func(p *simulated, dials func() int) {
			p.want(c.status, c.method, "/invoices/B", "", token(42, append(c.header, "X-Status", c.status)...))
			synctest.Wait()
			p.put("200", 42)
			if reused := dials() == 1; reused != c.reused {
				t.Errorf("after %+v, the connection was reused: %v", c, reused)
			}
		})
	}
}
