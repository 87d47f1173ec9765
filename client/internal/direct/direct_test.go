//go:build unix

package direct

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"net/url"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

var (
	post = &Request{Method: http.MethodPost, Path: "/r", Body: []byte("{}")}
	get  = &Request{Method: http.MethodGet, Path: "/r"}
)

const ok = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newEndpoint(t testing.TB, base string) *Endpoint {
	u, err := url.Parse(base)
	check(t, err)
	e := New(u, &http.Transport{
		Proxy: http.ProxyURL(nil), DialContext: new(net.Dialer).DialContext,
		TLSHandshakeTimeout: time.Minute, MaxIdleConnsPerHost: 2, IdleConnTimeout: time.Hour,
	})
	t.Cleanup(e.CloseIdleConnections)
	return e
}

// server passes each request's connection to respond, and counts connections and requests.
type server struct {
	*Endpoint
	connections, requests atomic.Int32
	disconnected          chan struct{}
}

func serve(t *testing.T, respond func(conn net.Conn, request int32)) *server {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	t.Cleanup(func() { l.Close() })
	s := &server{Endpoint: newEndpoint(t, "http://"+l.Addr().String()), disconnected: make(chan struct{}, 16)}
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			s.connections.Add(1)
			go func() {
				r := bufio.NewReader(conn)
				for req, err := http.ReadRequest(r); err == nil; req, err = http.ReadRequest(r) {
					_, _ = io.Copy(io.Discard, req.Body)
					respond(conn, s.requests.Add(1))
				}
				conn.Close()
				s.disconnected <- struct{}{}
			}()
		}
	}()
	return s
}

func write(conn net.Conn, text string) { _, _ = io.WriteString(conn, text) }

func (e *Endpoint) fetch(ctx context.Context, r *Request) (string, error) {
	resp, err := e.Do(ctx, r)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return string(body), err
}

func (e *Endpoint) expectOK(t *testing.T, r *Request) {
	t.Helper()
	if body, err := e.fetch(t.Context(), r); err != nil || body != "ok" {
		t.Fatalf("got %q, %v", body, err)
	}
}

// awaitIdle waits until the pool has a connection that satisfies ready.
func (e *Endpoint) awaitIdle(ready func(*conn) bool) {
	for found := false; !found; time.Sleep(recentUse) {
		e.idle.mu.Lock()
		found = len(e.idle.conns) > 0 && ready(e.idle.conns[0])
		e.idle.mu.Unlock()
	}
}

func TestConnectionIsReusedOnlyAfterACleanResponse(t *testing.T) {
	for name, c := range map[string]struct {
		response    string
		connections int32
	}{
		"length":        {ok, 1},
		"chunked":       {"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\no\r\n1\r\nk\r\n0\r\nA: b\r\n\r\n", 1},
		"informational": {"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103 Early Hints\r\nLink: </>\r\n\r\n" + ok, 1},
		"close":         {"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 2\r\n\r\nok", 2},
		"HTTP/1.0":      {"HTTP/1.0 200 OK\r\nContent-Length: 2\r\n\r\nok", 2},
		"two responses": {ok + strings.Replace(ok, "ok", "no", 1), 2},
	} {
		t.Run(name, func(t *testing.T) {
			s := serve(t, func(conn net.Conn, _ int32) { write(conn, c.response) })
			s.expectOK(t, post)
			s.expectOK(t, post)
			if got := s.connections.Load(); got != c.connections {
				t.Errorf("%d connections, want %d", got, c.connections)
			}
		})
	}
}

func TestIdleConnectionThatTheServerUsedIsDiscarded(t *testing.T) {
	for name, spoil := range map[string]func(net.Conn){
		"close":   func(conn net.Conn) { conn.Close() },
		"timeout": func(conn net.Conn) { write(conn, "HTTP/1.1 408 Request Timeout\r\nContent-Length: 0\r\n\r\n") },
	} {
		t.Run(name, func(t *testing.T) {
			used := make(chan net.Conn, 2)
			s := serve(t, func(conn net.Conn, _ int32) { write(conn, ok); used <- conn })
			s.expectOK(t, post)
			spoil(<-used)
			s.awaitIdle(func(c *conn) bool { return !isQuiet(c.socket) })
			s.expectOK(t, post)
		})
	}
}

func TestOnlyAGetIsResent(t *testing.T) {
	dropSecond := func(conn net.Conn, request int32) {
		if request == 2 {
			conn.Close()
		}
		write(conn, ok)
	}
	s := serve(t, dropSecond)
	s.expectOK(t, get)
	s.expectOK(t, get)

	s = serve(t, dropSecond)
	s.expectOK(t, post)
	if _, err := s.fetch(t.Context(), post); err == nil || errors.Is(err, ErrNotSent) || s.requests.Load() != 2 {
		t.Errorf("%v after %d requests", err, s.requests.Load())
	}
}

func TestCancelledRequestClosesItsConnection(t *testing.T) {
	for name, sent := range map[string]string{"before the header": "", "in the body": ok[:len(ok)-1]} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			s := serve(t, func(conn net.Conn, _ int32) { write(conn, sent); cancel() })
			if _, err := s.fetch(ctx, post); !errors.Is(err, context.Canceled) || errors.Is(err, ErrNotSent) {
				t.Errorf("err = %v", err)
			}
			<-s.disconnected
		})
	}
}

func TestCancellingAFinishedRequestKeepsItsConnection(t *testing.T) {
	s := serve(t, func(conn net.Conn, _ int32) { write(conn, ok) })
	for range 100 {
		ctx, cancel := context.WithCancel(t.Context())
		_, err := s.fetch(ctx, post)
		cancel()
		check(t, err)
	}
	if got := s.connections.Load(); got != 1 {
		t.Errorf("%d connections", got)
	}
}

func TestClosingAStreamDoesNotWaitForItsEnd(t *testing.T) {
	s := serve(t, func(conn net.Conn, _ int32) { write(conn, "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n") })
	resp, err := s.Do(t.Context(), get)
	check(t, err)
	resp.Body.Close()
	<-s.disconnected
}

func TestHeaderIsBounded(t *testing.T) {
	s := serve(t, func(conn net.Conn, _ int32) { write(conn, strings.Repeat("HTTP/1.1 100 Continue\r\n\r\n", 1<<16)) })
	if _, err := s.fetch(t.Context(), post); !errors.Is(err, errHeaderTooLarge) {
		t.Errorf("err = %v", err)
	}
}

func TestAbandonedDialServesTheNextRequest(t *testing.T) {
	s := serve(t, func(conn net.Conn, _ int32) { write(conn, ok) })
	ctx, cancel := context.WithCancel(t.Context())
	abandoned := make(chan struct{})
	s.settings.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
		cancel()
		<-abandoned
		return new(net.Dialer).DialContext(ctx, network, addr)
	}
	if _, err := s.fetch(ctx, post); !errors.Is(err, ErrNotSent) || !errors.Is(err, context.Canceled) {
		t.Errorf("err = %v", err)
	}
	close(abandoned)
	s.awaitIdle(func(*conn) bool { return true })
	s.expectOK(t, post)
	if got := s.connections.Load(); got != 1 {
		t.Errorf("%d connections", got)
	}
}

func TestIdleConnectionsAreClosed(t *testing.T) {
	respond := func(conn net.Conn, _ int32) { write(conn, ok) }
	t.Run("after the timeout", func(t *testing.T) {
		s := serve(t, respond)
		s.idle.timeout = time.Millisecond
		s.expectOK(t, post)
		<-s.disconnected
	})
	t.Run("when they become idle after a drain", func(t *testing.T) {
		s := serve(t, respond)
		resp, err := s.Do(t.Context(), post)
		check(t, err)
		s.CloseIdleConnections()
		_, err = io.ReadAll(resp.Body)
		check(t, errors.Join(err, resp.Body.Close()))
		<-s.disconnected
	})
}

func TestTLSUsesHTTP1AndKeepsTheConnection(t *testing.T) {
	clients := map[string]bool{}
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		clients[r.RemoteAddr] = true
		_, _ = io.WriteString(w, "ok")
	}))
	s.TLS = &tls.Config{NextProtos: []string{"h2", "http/1.1"}}
	s.StartTLS()
	e := newEndpoint(t, s.URL)
	e.settings.TLSClientConfig = s.Client().Transport.(*http.Transport).TLSClientConfig
	e.settings.TLSClientConfig.NextProtos = s.TLS.NextProtos
	for range 3 {
		e.expectOK(t, post)
		e.awaitIdle(func(*conn) bool { return true })
	}
	if s.Close(); len(clients) != 1 {
		t.Errorf("connections from %v", clients)
	}
}

func TestUnusualRequestsAreLeftToNetHTTP(t *testing.T) {
	plain, proxied := newEndpoint(t, "http://n1"), newEndpoint(t, "http://n1")
	proxied.settings.Proxy = http.ProxyURL(&url.URL{Scheme: "http", Host: "proxy"})
	ctx := t.Context()
	for name, accepted := range map[string]bool{
		"ordinary":      !plain.Accepts(ctx, post),
		"proxy":         proxied.Accepts(ctx, post),
		"trace":         plain.Accepts(httptrace.WithClientTrace(ctx, new(httptrace.ClientTrace)), post),
		"large":         plain.Accepts(ctx, &Request{Method: http.MethodPost, Path: "/", Body: make([]byte, maxBody+1)}),
		"international": newEndpoint(t, "http://bücher.example").Accepts(ctx, post),
		"zone":          newEndpoint(t, "http://[fe80::1%25eth0]").Accepts(ctx, post),
	} {
		if accepted {
			t.Errorf("%s: wrong transport", name)
		}
	}
}

// A server must see the same request, and nothing more, as if net/http had encoded it.
func FuzzEncoding(f *testing.F) {
	f.Add("a/b%20c?token=1", "key", []byte("{}"), uint8(1))
	f.Add("", " naïve ", []byte(nil), uint8(2))
	f.Add("a", "", []byte(nil), uint8(3))
	f.Add("a HTTP/1.1\r\n\r\nGET /", "key", []byte(nil), uint8(0))
	f.Add("a", "key\r\nAuthorization: x", []byte(nil), uint8(0))
	f.Fuzz(func(t *testing.T, path, value string, body []byte, method uint8) {
		r := &Request{
			Method: []string{"GET", "POST", "PUT", "DELETE"}[method%4], Path: "/" + path,
			Header: []Field{{"Idempotency-Key", value}}, Body: body,
		}
		if !r.isSimple() || strings.Contains(path, "#") {
			return
		}
		want, err := http.NewRequestWithContext(t.Context(), r.Method, "http://n1:8400/base"+r.Path, bytes.NewReader(body))
		if err != nil {
			if strings.ContainsAny(path, "\r\n") {
				t.Fatalf("accepted %q", path)
			}
			return
		}
		want.Header.Set("Idempotency-Key", value)
		var encoded bytes.Buffer
		check(t, want.Write(&encoded))
		got := r.appendTo(nil, "n1:8400", "/base")
		if !reflect.DeepEqual(parse(t, got), parse(t, encoded.Bytes())) {
			t.Errorf("got %q, want %q", got, &encoded)
		}
	})
}

func parse(t *testing.T, encoded []byte) []any {
	r := bufio.NewReader(bytes.NewReader(encoded))
	req, err := http.ReadRequest(r)
	check(t, err)
	body, err := io.ReadAll(req.Body)
	check(t, err)
	return []any{req.Method, req.Host, req.URL.Path, req.URL.RawQuery, req.Header, body, r.Buffered()}
}
