package fencehttp_test

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/fence/fencehttp"
	"github.com/highwater/highwater/lease"
)

func TestInvalidRulesAreRejected(t *testing.T) {
	for _, c := range []struct{ rule, says string }{
		{"", "must have the form"},
		{"PUT /a/{x}", "must have the form"},
		{"/a/{x} => a/{x}", "must have methods"},
		{"PUT, DELETE /a/{x} => a/{x}", "joined by commas alone"},
		{"put /a/{x} => a/{x}", `"put" is no method`},
		{"PUT,*  /a/{x} => a/{x}", `"*" is no method`},
		{"PUT,,DELETE /a/{x} => a/{x}", `"" is no method`},
		{"PUT,PUT /a/{x} => a/{x}", "names PUT twice"},
		{"CONNECT /a => a", "does not support CONNECT"},
		{"PUT,TRACE /a => a", "does not support TRACE"},
		{"PUT a/{x} => a/{x}", "must begin with /"},
		{"PUT http://h/a => a", "must begin with /"},
		{"PUT /a//{x} => a/{x}", "must not have an empty segment"},
		{"PUT /a/../{x} => a/{x}", "ends in a dot"},
		{"PUT /a%20b/{x} => a/{x}", "must be written as it is"},
		{"PUT /a;b/{x} => a/{x}", "must not have / \\ % ;"},
		{"PUT /a/x{x} => a/{x}", "must be a text or a variable"},
		{"PUT /a/{x => a/{x}", "must be a variable like {x}"},
		{"PUT /a/{} => a", "must be a variable like {x}"},
		{"PUT /a/{x-y} => a", "must be a variable like {x}"},
		{"PUT /a/{x}/{x} => a/{x}", "the variable {x} twice"},
		{"PUT /a/{x...}/b => a/{x}", "{x...} must be the end"},
		{"PUT /a/{x} => a/{y}", "uses {y}, which the path does not have"},
		{"PUT /a/{x} => a/{x", "a { without }"},
		{"PUT /a/{x} => a/x}", "a } without {"},
		{"PUT /a/{x} => ", "is not a valid lease name"},
		{"PUT /a/{x} => a//{x}", "is not a valid lease name"},
		{"PUT /a/{x} => a/{x}/", "is not a valid lease name"},
		{"PUT /a/{x} => " + strings.Repeat("n", lease.MaxName), ""},
		{"PUT /a/{x} => " + strings.Repeat("n", lease.MaxName+1), "is not a valid lease name"},
	} {
		dir := filepath.Join(t.TempDir(), "state")
		p, err := fencehttp.New(fencehttp.Config{Target: "http://127.0.0.1:1", Rules: []string{c.rule}, StateDir: dir})
		if err == nil {
			p.Close()
		}
		if c.says == "" && err != nil || c.says != "" && (err == nil || !strings.Contains(err.Error(), c.says) || !strings.HasPrefix(err.Error(), "bad-request: rule: ")) {
			t.Errorf("%q: %v, want %q", c.rule, err, c.says)
		}
		if c.says != "" && err != nil && strings.Count(err.Error(), "bad-request") != 1 {
			t.Errorf("%q: %v", c.rule, err)
		}
	}
}

func TestShadowedRulesAreRejected(t *testing.T) {
	for _, c := range []struct {
		first, second string
		never         bool
	}{
		{"* /{x...} => -", "PUT /invoices/{id} => invoices/{id}", true},
		{"* /{x...} => -", "* /{y...} => invoices/{y}", true},
		{"* /{x...} => -", "PUT,GET /invoices/{id} => invoices/{id}", false},
		{"* /a/{x} => -", "PUT /a/b => b", true},
		{"* /a/{x} => a/{x}", "PUT /a/ => b", false},
		{"* /a/{x} => a/{x}", "PUT /a/b/c => b", false},
		{"* /a/{x} => a/{x}", "PUT /a/{y...} => b", false},
		{"* /a/{x...} => a/{x}", "PUT /a => b", false},
		{"* /a/{x...} => a/{x}", "PUT /a/ => b", true},
		{"PUT /a/{x} => -", "* /a/{x} => a/{x}", false},
		{"PUT,GET /a/{x} => -", "HEAD /a/{x} => a/{x}", true},
		{"PUT /a/b => -", "PUT /a/{x} => a/{x}", false},
		{"PUT /a/ => -", "PUT /a/ => a", true},
	} {
		p, err := fencehttp.New(fencehttp.Config{Target: "http://127.0.0.1:1", Rules: []string{c.first, c.second}, StateDir: filepath.Join(t.TempDir(), "state")})
		if err == nil {
			p.Close()
		}
		if c.never != (err != nil) || err != nil && !strings.Contains(err.Error(), "is shadowed") {
			t.Errorf("%q after %q: %v", c.second, c.first, err)
		}
	}
}

func TestInvalidConfigsAreRejected(t *testing.T) {
	good := func() fencehttp.Config {
		return fencehttp.Config{Target: "http://127.0.0.1:1", Rules: invoices, StateDir: filepath.Join(t.TempDir(), "state")}
	}
	for field, change := range map[string]func(*fencehttp.Config){
		"target":           func(c *fencehttp.Config) { c.Target = "127.0.0.1:80" },
		"target ":          func(c *fencehttp.Config) { c.Target = "http://127.0.0.1:80/base" },
		"target  ":         func(c *fencehttp.Config) { c.Target = "ftp://127.0.0.1" },
		"target   ":        func(c *fencehttp.Config) { c.Target = "http://u:p@127.0.0.1" },
		"rule":             func(c *fencehttp.Config) { c.Rules = nil },
		"state-dir":        func(c *fencehttp.Config) { c.StateDir = "" },
		"drain-timeout":    func(c *fencehttp.Config) { c.DrainTimeout = -1 },
		"quarantine":       func(c *fencehttp.Config) { c.Quarantine = -time.Second },
		"backend-header":   func(c *fencehttp.Config) { c.BackendHeader = "secret" },
		"backend-header ":  func(c *fencehttp.Config) { c.BackendHeader = "My_Secret: x" },
		"backend-header  ": func(c *fencehttp.Config) { c.BackendHeader = "Secret: a\r\nb: c" },
	} {
		c := good()
		change(&c)
		p, err := fencehttp.New(c)
		if err == nil {
			p.Close()
		}
		if err == nil || !strings.HasPrefix(err.Error(), "bad-request: "+strings.TrimSpace(field)+": ") {
			t.Errorf("%s: %v", field, err)
		}
	}
	c := good()
	p, err := fencehttp.New(c)
	if err != nil {
		t.Fatal(err)
	}
	p.Close()
}

// raw sends bytes and reads one response.
func raw(t testing.TB, url, request string) response {
	t.Helper()
	conn, err := net.Dial("tcp", strings.TrimPrefix(url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(long))
	if _, err := conn.Write([]byte(request)); err != nil {
		t.Fatal(err)
	}
	method, _, _ := strings.Cut(request, " ")
	resp, err := http.ReadResponse(bufio.NewReader(conn), &http.Request{Method: method})
	if err != nil {
		t.Fatalf("%q: %v", request, err)
	}
	defer resp.Body.Close()
	a, err := read(resp)
	if err != nil {
		t.Fatalf("%q: %v", request, err)
	}
	return a
}

func line(method, path string, more ...string) string {
	return fmt.Sprintf("%s %s HTTP/1.1\r\nHost: h\r\n%s\r\n\r\n", method, path, strings.Join(more, "\r\n"))
}

// Any spelling that a service could read as /invoices/B must be guarded as invoices/B, or rejected. Each is sent with
// another resource's token, and without a token.
func TestAmbiguousPathsAreGuardedOrRejected(t *testing.T) {
	s := newService(t)
	p := start(t, s, func(c *fencehttp.Config) {
		c.Rules = append(c.Rules, "* /files/{path...} => files/{path}", "GET /jobs/{id}/run => jobs/{id}", "POST /shop/{id}/ => shop/{id}")
	})
	p.put("200", "b", 42)
	n := s.requests()
	for _, path := range []string{
		"/invoices//B", "//invoices/B", "/invoices/./B", "/invoices/x/../B", "/./invoices/B", "/x/../invoices/B", "/invoices/B/.", "/invoices/B/..",
		"/invoices/%2e/B", "/invoices/x/%2e%2e/B", "/invoices/x/%2E./B", "/invoices/x/.%2e/B", "/invoices/x/..%2fB", "/invoices/x/..%5cB",
		"/invoices%2FB", "/invoices%2fB", "/invoices%5cB", `/invoices\B`, "/invoices/C%2F..%2FB", "/invoices/C%5C..%5CB",
		"/invoices/B%00", "/invoices/B%00.txt", "/invoices/B%0a", "/invoices/B%0d%0aX", "/invoices/B%7f", "/invoices/B%c2%85",
		"/invoices/B;x=1", "/invoices;x=1/B", "/invoices/;/B", "/invoices/..;/invoices/B", "/invoices/.;/B", "/invoices/B%3bx", "/x;/../invoices/B",
		"/invoices/%42%2f", "/invoices/%2542", "/invoices/%25%34%32", "/invoices/x%252f..%252fB", "/%2569nvoices/B",
		"/invoices/B%3f", "/invoices/B%3fx=1", "/invoices/B%23", "/invoices/B%23frag",
		"/invoices/%c0%af", "/invoices/%c0%42", "/invoices/%ff", "/invoices/%e0%80%af", "/invoices/%ed%a0%80",
		"/invoices/B.", "/invoices/B..", "/invoices/B%2e", "/invoices/B%20", "/invoices/%20B", "/invoices/+B", "/invoices/B+",
		"/invoices/", "/invoices/B/", "/invoices/B//", "/INVOICES/B", "/Invoices/B", "/invoices/B/lines/1/", "/invoices/B/LINES/1",
		"/invoices", "/", "/invoices/B/other", "/invoices/B.json/x", "/search/../invoices/B", "/search/..%2finvoices/B", "/Search", "/search/",
		"/files/", "/files//x", "/files/a/../../invoices/B", "/files/a/%2e%2e/%2e%2e/invoices/B", "/files/a%2f..%2f..%2finvoices%2fB", "/files/a/",
		"/shop/B", "/shop/B//", "/.highwater%2ffence/raise", "/.highwater/x/../../invoices/B",
	} {
		for _, method := range []string{"PUT", "DELETE", "POST"} {
			for _, h := range []string{"X-None: 1", "Fencing-Token: 900", "Fencing-Token: 900\r\nFencing-Resource: invoices%2FC"} {
				a := raw(t, p.url, line(method, path, "Content-Length: 0", h))
				if !a.is("400 bad-request") && !a.is("403 no-rule") {
					t.Errorf("%s %s with %q: %v", method, path, h, a)
				}
			}
		}
	}
	if s.requests() != n {
		t.Errorf("%d of them have reached the service, like %s", s.requests()-n, s.last(t).RequestURI)
	}
	p.wantMark("invoices/B", 42)

	// An unambiguous path is guarded under its decoded name.
	for path, resource := range map[string]string{
		"/invoices/%42": "invoices/B", "/%69nvoices/B": "invoices/B", "/invoices/B?x=1": "invoices/B", "/invoices/B?": "invoices/B",
		"http://other/invoices/B": "invoices/B", "/invoices/b": "invoices/b", "/invoices/B-1%2D2": "invoices/B-1-2",
		"/invoices/caf%C3%A9": "invoices/caf\u00e9", "/invoices/cafe%CC%81": "invoices/cafe\u0301", "/invoices/a%2Bb": "invoices/a+b",
		"/invoices/a%20b": "invoices/a b", "/invoices/B.json": "invoices/B.json", "/invoices/...x": "invoices/...x",
		"/invoices/it's%22x%22{y}$(z)--": `invoices/it's"x"{y}$(z)--`, "/invoices/%E2%82%AC": "invoices/\u20ac",
		"/files/a/b/c": "files/a/b/c", "/files/x": "files/x",
	} {
		a := raw(t, p.url, line("PUT", path, "Content-Length: 0"))
		if !a.is("428 token-required") {
			t.Errorf("PUT %s without a token: %v", path, a)
		}
		a = raw(t, p.url, line("PUT", path, "Content-Length: 0", "Fencing-Token: 41"))
		if resource == "invoices/B" {
			if !a.is("412 stale-token") {
				t.Errorf("PUT %s with 41: %v", path, a)
			}
		} else if !a.is("200") {
			t.Errorf("PUT %s with 41: %v", path, a)
		} else {
			p.wantMark(resource, 41)
		}
	}
	if a := raw(t, p.url, line("POST", "/shop/B/", "Content-Length: 0", "Fencing-Token: 5")); !a.is("200") {
		t.Errorf("a path with a slash at its end: %v", a)
	}
	p.wantMark("shop/B", 5)
}

func TestReadsPassUnlessARuleGuardsThem(t *testing.T) {
	s := newService(t)
	p := start(t, s)
	for _, c := range []struct{ method, path, want string }{
		{"GET", "/invoices/B", "200"},
		{"HEAD", "/invoices/B", "200"},
		{"OPTIONS", "/invoices/B", "200"},
		{"GET", "/", "200"},
		{"GET", "/any/thing/", "200"},
		{"OPTIONS", "/a%2fb", "200"}, // no rule guards OPTIONS: it passes as it is
		{"GET", "/invoices/B/send", "428 token-required"},
		{"HEAD", "/invoices/B/send", "428"},
		{"GET", "/invoices/%42/send", "428 token-required"},
		{"GET", "/invoices/B/send/", "403 no-rule"},
		{"GET", "/invoices/B/SEND", "403 no-rule"},
		{"GET", "/Invoices/B/send/", "403 no-rule"},
		{"GET", "/invoices//B/send", "400 bad-request"},
		{"GET", "/x/../invoices/B/send", "400 bad-request"},
		{"GET", "/invoices/B/send;x", "400 bad-request"},
		{"GET", "/invoices/B%2Fsend", "400 bad-request"},
		{"GET", "/invoices/B/send%00", "400 bad-request"},
		{"HEAD", "/invoices//B/send", "400"},
		{"get", "/invoices/B/send", "403 no-rule"},
		{"GET", "/feed", "200"},
		{"POST", "/search", "200"},
		{"PUT", "/search", "403 no-rule"},
	} {
		a := raw(t, p.url, line(c.method, c.path, "Content-Length: 0"))
		if c.method == "HEAD" {
			a.problem.Type = ""
		}
		if !a.is(c.want) {
			t.Errorf("%s %s: %v, want %s", c.method, c.path, a, c.want)
		}
	}
	p.want("200", "GET", "/invoices/B/send", "", token(42))
	p.want("412 stale-token", "GET", "/invoices/B/send", "", token(41))
	p.put("412 stale-token", "late", 41)
}
