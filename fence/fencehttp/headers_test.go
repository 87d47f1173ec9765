package fencehttp_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencehttp"
)

func TestInvalidTokensAreRejected(t *testing.T) {
	s := newService(t)
	p := start(t, s)
	p.want("200", "PUT", "/invoices/B", "b", token(42, "Fencing-Holder", "worker-b"))
	n := s.requests()
	for _, number := range []string{
		"0", "-1", "042", "+42", "4e1", "42.0", "", " ", "0x2a", "42 43", "42, 43", "42;q=1", `"42"`, ":NDI=:", "4\u0662", "\uff14\uff12", "?1",
		"1000000000000000", "9223372036854775807", "9223372036854775808", "18446744073709551658", strings.Repeat("9", 400),
	} {
		if a := p.want("400 bad-request", "PUT", "/invoices/B", "x", headers("Fencing-Token", number)); a.problem.Field != "Fencing-Token" {
			t.Errorf("%q: field %q", number, a.problem.Field)
		}
	}
	for field, h := range map[string]http.Header{
		"Fencing-Token":       token(42, "Fencing-Token", "42"),
		"Fencing-Token ":      token(43, "Fencing-Token", "41"),
		"Fencing-Holder":      token(42, "Fencing-Holder", "worker-b", "Fencing-Holder", "worker-b"),
		"Fencing-Holder ":     token(42, "Fencing-Holder", strings.Repeat("h", 257)),
		"Fencing-Holder  ":    token(42, "Fencing-Holder", "\xff"),
		"Fencing-Resource":    token(42, "Fencing-Resource", "invoices/C"),
		"Fencing-Resource ":   token(99, "Fencing-Resource", "invoices/b"),
		"Fencing-Resource  ":  token(42, "Fencing-Resource", "invoices/B", "Fencing-Resource", "invoices/B"),
		"Fencing-Resource   ": token(42, "Fencing-Resource", "invoices%2"),
	} {
		if a := p.want("400 bad-request", "PUT", "/invoices/B", "x", h); a.problem.Field != strings.TrimSpace(field) {
			t.Errorf("%v: field %q", h, a.problem.Field)
		}
	}
	p.want("409 token-conflict", "PUT", "/invoices/B", "x", token(42, "Fencing-Holder", "worker-c"))
	p.wantMark("invoices/B", 42)
	if s.requests() != n {
		t.Error("one of them has reached the service")
	}
	p.want("200", "PUT", "/invoices/B", "x", token(42, "Fencing-Holder", "worker-b", "Fencing-Resource", "invoices%2FB"))
	p.want("200", "PUT", "/invoices/B", "x", token(42, "Fencing-Resource", "%69nvoices/B"))
	p.want("200", "PUT", "/invoices/B", "x", token(42)) // a missing holder is not compared

	// Adjacent tokens that are equal in single precision, and numbers beyond 2^53.
	p.want("200", "PUT", "/invoices/N", "x", token(999_999_999_999_999))
	p.want("412 stale-token", "PUT", "/invoices/N", "x", token(999_999_999_999_998))
	p.want("200", "PUT", "/invoices/M", "x", token(16_777_217))
	p.want("412 stale-token", "PUT", "/invoices/M", "x", token(16_777_216))

	// A mark without a holder durably takes the first that is given.
	p.want("200", "PUT", "/invoices/H", "x", token(7))
	p.want("200", "PUT", "/invoices/H", "x", token(7, "Fencing-Holder", "a"))
	p.want("409 token-conflict", "PUT", "/invoices/H", "x", token(7, "Fencing-Holder", "b"))
	p.down()
	p.up()
	p.want("409 token-conflict", "PUT", "/invoices/H", "x", token(7, "Fencing-Holder", "b"))
	p.want("200", "PUT", "/invoices/H", "x", token(8, "Fencing-Holder", "b"))
}

func TestAmbiguousHeadersAreRejected(t *testing.T) {
	s := newService(t)
	p := start(t, s, func(c *fencehttp.Config) { c.BackendHeader = "X-From-Guard: s3cret" })
	p.put("200", "b", 42)
	if status, err := p.Status(); err != nil || status.Level != fence.LevelWhilePrivileges {
		t.Errorf("level %q, %v: nobody knows whether the service asks for the header", status.Level, err)
	}
	n := s.requests()
	for _, c := range []struct {
		method, path, want string
		more               []string
	}{
		{"GET", "/invoices/B", "400 bad-request", []string{"X-HTTP-Method-Override: DELETE"}},
		{"GET", "/invoices/B", "400 bad-request", []string{"x-http-method: DELETE"}},
		{"GET", "/invoices/B", "400 bad-request", []string{"X-METHOD-OVERRIDE: DELETE"}},
		{"GET", "/invoices/B", "400 bad-request", []string{"X_HTTP_Method_Override: DELETE"}},
		{"GET", "/invoices/B", "400 bad-request", []string{"X.HTTP.Method.Override: DELETE"}},
		{"GET", "/", "400 bad-request", []string{"X-Original-URL: /invoices/B"}},
		{"PUT", "/invoices/B", "400 bad-request", []string{"Fencing-Token: 42", "SCRIPT_NAME: /invoices"}},
		{"GET", "/invoices/B?.method=DELETE", "400 bad-request", nil},
		{"GET", "/invoices/B?_method%00=DELETE", "400 bad-request", nil},
		{"POST", "/search", "400 bad-request", []string{"X-Rewrite-URL: /invoices/B"}},
		{"POST", "/search", "400 bad-request", []string{"X-HTTP-Method-Override: PUT"}},
		{"MOVE", "/invoices/A", "400 bad-request", []string{"Fencing-Token: 99", "Destination: /invoices/B"}},
		{"GET", "/invoices/B?_method=DELETE", "400 bad-request", nil},
		{"GET", "/invoices/B?x=1&%5Fmethod=DELETE", "400 bad-request", nil},
		{"GET", "/invoices/B?x=1;_METHOD=DELETE", "400 bad-request", nil},
		{"GET", "/invoices/B?_method", "400 bad-request", nil},
		{"PUT", "/invoices/B", "400 bad-request", []string{"Fencing-Token: 42", "Fencing_Token: 99"}},
		{"PUT", "/invoices/B", "400 bad-request", []string{"Fencing_Token: 42"}},
		{"PUT", "/invoices/B", "400 bad-request", []string{"Fencing-Token: 42", "FENCING_RESOURCE: invoices%2FB"}},
		{"PUT", "/invoices/B", "400 bad-request", []string{"Fencing-Token: 42", "Connection: Fencing-Token"}},
		{"PUT", "/invoices/B", "400 bad-request", []string{"Fencing-Token: 42", "Connection: close, fencing-resource"}},
		{"GET", "/invoices/B", "400 bad-request", []string{"Connection: x-from-guard"}},
		{"GET", "/invoices/B", "400 bad-request", []string{"X_From_Guard: forged"}},
		{"PUT", "/invoices/B", "412 stale-token", []string{"Fencing-Token: 41", "X-Forwarded-For: 127.0.0.1"}},
		{"PUT", "/invoices/B", "400 bad-request", []string{"Fencing-Token: 42", "fencing-token: 42"}},
		{"CONNECT", "h:80", "403 no-rule", nil},
		{"TRACE", "/invoices/B", "403 no-rule", nil},
		{"GET", "/invoices/B", "403 no-rule", []string{"Connection: Upgrade", "Upgrade: websocket"}},
		{"GET", "/invoices/B/send", "403 no-rule", []string{"Connection: Upgrade", "Upgrade: websocket", "Fencing-Token: 42"}},
		{"GET", "/feed", "400 bad-request", []string{"Connection: upgrade", "Upgrade: h2c", "Upgrade: x"}},
		{"GET", "/feed", "400 bad-request", []string{"Connection: upgrade", "Upgrade: h2c, x"}},
		{"GET", "/feed", "400 bad-request", []string{"Connection: upgrade", "Upgrade: x,H2C"}},
		{"GET", "/feed", "400 bad-request", []string{"Connection: upgrade", "Upgrade: HTTP/2.0"}},
		{"GET", "/feed", "400 bad-request", []string{"Connection: upgrade", "Upgrade: TLS/1.0"}},
		{"GET", "/", "403 no-rule", []string{"Connection: upgrade", "Upgrade: h2c, websocket"}},
		{"GET", "/", "403 no-rule", []string{"Connection: upgrade", "Upgrade: h2c", "Upgrade: websocket"}},
	} {
		more := c.more
		if c.method != "CONNECT" {
			more = append(more, "Content-Length: 0")
		}
		if a := raw(t, p.url, line(c.method, c.path, more...)); !a.is(c.want) {
			t.Errorf("%s %s %q: %v, want %s", c.method, c.path, c.more, a, c.want)
		}
	}
	// A token in a trailer arrives too late to be checked.
	a := raw(t, p.url, line("PUT", "/invoices/B", "Transfer-Encoding: chunked", "Trailer: Fencing-Token", "", "1", "x", "0", "Fencing-Token: 42"))
	if !a.is("400 bad-request") {
		t.Errorf("a token in a trailer: %v", a)
	}
	if s.requests() != n {
		t.Errorf("%d have reached the service", s.requests()-n)
	}
	p.wantMark("invoices/B", 42)

	// A client cannot set the backend header.
	for _, forged := range []string{"X-From-Guard: forged", "x-from-guard: s3cret\r\nX-From-Guard: other"} {
		if a := raw(t, p.url, line("GET", "/invoices/B", "Content-Length: 0", forged)); !a.is("200") {
			t.Errorf("%v", a)
		}
		if got := s.last(t).Header.Values("X-From-Guard"); len(got) != 1 || got[0] != "s3cret" {
			t.Errorf("the service got %q", got)
		}
	}
	// An offer of h2c is ignored.
	if a := raw(t, p.url, line("GET", "/invoices/B", "Connection: Upgrade, HTTP2-Settings", "Upgrade: h2c", "HTTP2-Settings: AAMAAABkAAQAoAAAAAIAAAAA")); !a.is("200") {
		t.Errorf("an offer of h2c: %v", a)
	}
	if h := s.last(t).Header; h.Get("Upgrade") != "" || h.Get("Http2-Settings") != "" {
		t.Errorf("the service got %v", h)
	}
	// A trailer that was not announced has not been checked, and is dropped.
	raw(t, p.url, line("PUT", "/invoices/C", "Fencing-Token: 42", "Transfer-Encoding: chunked", "Trailer: X-Sum", "", "1", "x", "0",
		"X-Sum: 7", "Fencing-Token: 99", "Fencing_Token: 99", "X-From-Guard: forged"))
	if got := s.last(t).Trailer; len(got) != 1 || got.Get("X-Sum") != "7" {
		t.Errorf("the service got the trailer %v", got)
	}
	// The proxy forwards the request that it checked, and identifies the client.
	p.want("200", "PUT", "/invoices/a%2Bb?q=1;2&%zz", "v", token(42, "X-Forwarded-For", "192.0.2.7", "Forwarded", "for=x", "Accept-Encoding", "zstd"))
	got := s.last(t)
	if got.RequestURI != "/invoices/a%2Bb?q=1;2&%zz" || got.Host != strings.TrimPrefix(s.URL, "http://") ||
		got.Header.Get("X-Forwarded-For") != "192.0.2.7, 127.0.0.1" || got.Header.Get("X-Forwarded-Host") != strings.TrimPrefix(p.url, "http://") ||
		got.Header.Get("Forwarded") != "" || got.Header.Get("Accept-Encoding") != "zstd" || got.Header.Get("Fencing-Token") != "42" {
		t.Errorf("the service got %s %s %v", got.RequestURI, got.Host, got.Header)
	}
}

func TestAmbiguousFramingSmugglesNoRequest(t *testing.T) {
	s := newService(t)
	p := start(t, s)
	p.put("200", "b", 42)
	n := s.requests()
	inner := "PUT /invoices/B HTTP/1.1\r\nHost: h\r\nFencing-Token: 41\r\nContent-Length: 4\r\n\r\nlate"
	for name, request := range map[string]string{
		"both lengths":        line("POST", "/search", "Content-Length: 4", "Transfer-Encoding: chunked") + "0\r\n\r\n" + inner,
		"two lengths":         line("POST", "/search", "Content-Length: 0", "Content-Length: 80") + inner,
		"unknown encoding":    line("POST", "/search", "Transfer-Encoding: xchunked") + inner,
		"encoding with a tab": line("POST", "/search", "Transfer-Encoding:\tchunked", "Content-Length: 80") + "0\r\n\r\n" + inner,
		"two encodings":       line("POST", "/search", "Transfer-Encoding: chunked", "Transfer-Encoding: identity") + "0\r\n\r\n" + inner,
		"space in a name":     line("POST", "/search", "Content-Length : 80") + inner,
		"folded header":       line("POST", "/search", "X: a\r\n Content-Length: 80") + inner,
		"bare line feeds":     "POST /search HTTP/1.1\nHost: h\nContent-Length: 0\n\n" + inner,
		"HTTP/1.0":            "PUT /invoices/B HTTP/1.0\r\nFencing-Token: 41\r\nContent-Length: 4\r\n\r\nlate",
		"HTTP/0.9":            "PUT /invoices/B\r\n\r\n",
	} {
		conn, err := net.Dial("tcp", strings.TrimPrefix(p.url, "http://"))
		if err != nil {
			t.Fatal(err)
		}
		conn.SetDeadline(time.Now().Add(long))
		if _, err := conn.Write([]byte(request)); err != nil {
			t.Fatal(err)
		}
		conn.(*net.TCPConn).CloseWrite()
		for answers := bufio.NewReader(conn); ; {
			resp, err := http.ReadResponse(answers, nil)
			if err != nil {
				break
			}
			if a, err := read(resp); err != nil || a.status == 200 && strings.Contains(a.body, "late") {
				t.Errorf("%s: %v, %v", name, a, err)
			}
		}
		conn.Close()
	}
	if got := s.value("/invoices/B"); got != "b" {
		t.Errorf("the value is %q", got)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.got[n:] {
		if r.URL.Path != "/search" {
			t.Errorf("%s %s has reached the service", r.Method, r.RequestURI)
		}
	}
}

func TestUnreadBodyCannotBecomeARequest(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	got := make(chan string, 10)
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			for in := bufio.NewReader(conn); ; {
				r, err := http.ReadRequest(in)
				if err != nil {
					break
				}
				got <- r.Method
				io.WriteString(conn, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
				if r.Close {
					break
				}
			}
			conn.Close()
		}
	}()
	p := start(t, &service{Server: &httptest.Server{URL: "http://" + l.Addr().String()}})
	for _, method := range []string{"GET", "DELETE"} {
		p.want("200", method, "/invoices/B", "PUT /invoices/B HTTP/1.1\r\nHost: h\r\nContent-Length: 0\r\n\r\n", token(42))
		p.want("200", method, "/invoices/B", "", token(42))
		for range 2 {
			if reached := receive(t, got); reached != method {
				t.Errorf("%s has reached the service", reached)
			}
		}
	}
}

func TestHTTP10WritesAreGuarded(t *testing.T) {
	s := newService(t)
	p := start(t, s)
	if a := raw(t, p.url, "PUT /invoices/B HTTP/1.0\r\nFencing-Token: 42\r\nContent-Length: 3\r\n\r\nold"); !a.is("200") {
		t.Errorf("%v", a)
	}
	if a := raw(t, p.url, "PUT /invoices/B HTTP/1.0\r\nFencing-Token: 41\r\nContent-Length: 3\r\n\r\nold"); !a.is("412 stale-token") {
		t.Errorf("%v", a)
	}
	// HTTP/1.0 has no chunked encoding, so net/http would see an empty body.
	chunked := "PUT /invoices/B HTTP/1.0\r\nConnection: keep-alive\r\nFencing-Token: 42\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nnew\r\n0\r\n\r\n"
	called := false
	behind := httptest.NewServer(fencehttp.Middleware(func(*http.Request) string { return "invoices/B" },
		http.HandlerFunc(func(http.ResponseWriter, *http.Request) { called = true })))
	defer behind.Close()
	for _, url := range []string{p.url, behind.URL} {
		if a := raw(t, url, chunked); !a.is("400 bad-request") || a.problem.Field != "Content-Length" || a.header.Get("Connection") != "close" {
			t.Errorf("%v %v", a, a.header)
		}
	}
	if called {
		t.Error("the handler was called")
	}
	if a := raw(t, p.url, "GET /invoices/B HTTP/1.0\r\n\r\n"); a.body != "old" {
		t.Errorf("%v", a)
	}
	if a := raw(t, p.url, "DELETE /invoices/B HTTP/1.0\r\nFencing-Token: 42\r\n\r\n"); !a.is("200") {
		t.Errorf("%v", a)
	}
}

func TestLocationPointsAtTheProxy(t *testing.T) {
	s := newService(t)
	p := start(t, s, func(c *fencehttp.Config) {
		c.Target = "http://Service"
		c.Transport = &http.Transport{DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, s.Listener.Addr().String())
		}}
	})
	for location, want := range map[string]string{
		"http://Service/invoices/a%2Bb?q=1#x": "/invoices/a%2Bb?q=1#x",
		"http://service:80/invoices/C":        "/invoices/C",
		"https://service/invoices/C":          "/invoices/C",
		"//service/invoices/C":                "/invoices/C",
		"http://service":                      "/",
		"http://service?q":                    "/?q",
		"http://service//example.org/":        "/example.org/",
		"/invoices/C":                         "/invoices/C",
		"C":                                   "C",
		"http://service:8080/invoices/C":      "http://service:8080/invoices/C",
		"http://example.org/invoices/C":       "http://example.org/invoices/C",
		"http://[":                            "http://[",
		"":                                    "",
	} {
		s.mu.Lock()
		s.handler = func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Location", location)
			w.Header().Set("Content-Location", location)
			w.WriteHeader(http.StatusTemporaryRedirect)
		}
		s.mu.Unlock()
		a := p.want("307", "PUT", "/invoices/B", "b", token(42))
		if got, content := a.header.Get("Location"), a.header.Get("Content-Location"); got != want || content != want {
			t.Errorf("%s: %s and %s, want %s", location, got, content, want)
		}
	}
}

func TestDeclaredLengthsAreForwarded(t *testing.T) {
	const size = 100 << 10 // net/http would declare a small one itself
	s := newService(t)
	s.handler = func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", fmt.Sprint(size))
		io.WriteString(w, data(size))
	}
	p := start(t, s)
	for _, method := range []string{"GET", "DELETE", "PUT"} {
		got := raw(t, p.url, line(method, "/invoices/B", "Fencing-Token: 42", "Content-Length: 0"))
		sent, received := fmt.Sprint(s.last(t).Header["Content-Length"]), got.header.Get("Content-Length")
		if sent != "[0]" || received != fmt.Sprint(size) {
			t.Errorf("%s: the service got the length %s, and the client %q; want 0 and %d", method, sent, received, size)
		}
	}
	p.want("200", "DELETE", "/invoices/B", "", token(42))
	if got := s.last(t).Header["Content-Length"]; got != nil {
		t.Errorf("a DELETE without a length reached the service with %s", got)
	}
}
