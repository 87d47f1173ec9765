package fencehttp_test

import (
	"bytes"
	"context"
	"encoding/json/v2"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/highwater/highwater/fence/fencehttp"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/testkit"
)

const long = 30 * time.Second

// invoices are the rules of most tests.
var invoices = []string{
	"* /invoices/{id} => invoices/{id}",
	"* /invoices/{id}/lines/{n} => invoices/{id}",
	"GET /invoices/{id}/send => invoices/{id}",
	"POST /search => -",
	"GET /feed => -",
}

// service is the guarded service. It stores what is written to each path, and can hold a request until it is resumed.
type service struct {
	*httptest.Server
	mu     sync.Mutex
	values map[string]string
	got    []*http.Request
	held   map[string]chan chan struct{} // body → where its request waits
	over   chan struct{}                 // closed at the test's end
	// handler, if set, replaces the default behaviour.
	handler http.HandlerFunc
}

func newService(t testing.TB) *service {
	s := &service{values: map[string]string{}, held: map[string]chan chan struct{}{}, over: make(chan struct{})}
	s.Server = httptest.NewServer(s)
	t.Cleanup(func() {
		close(s.over)
		s.CloseClientConnections()
		s.Close()
	})
	return s
}

func (s *service) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	s.got = append(s.got, r)
	handler := s.handler
	s.mu.Unlock()
	if handler != nil {
		handler(w, r)
		return
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	s.mu.Lock()
	held := s.held[string(body)]
	s.mu.Unlock()
	if held != nil {
		resume := make(chan struct{})
		held <- resume
		select {
		case <-resume:
		case <-s.over:
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch r.Method {
	case http.MethodGet, http.MethodHead:
		io.WriteString(w, s.values[r.URL.Path])
	case http.MethodDelete:
		delete(s.values, r.URL.Path)
	default:
		s.values[r.URL.Path] = string(body)
	}
}

// hold makes requests with this body wait. Closing the channel that each sends resumes it.
func (s *service) hold(body string) chan chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := make(chan chan struct{}, 10)
	s.held[body] = c
	return c
}

func (s *service) value(path string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.values[path]
}

// requests returns how many have arrived.
func (s *service) requests() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.got)
}

func (s *service) last(t testing.TB) *http.Request {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.got) == 0 {
		t.Fatal("no request has arrived")
	}
	return s.got[len(s.got)-1]
}

// proxy is a proxy on a port of its own.
type proxy struct {
	t testing.TB
	*fencehttp.Proxy
	url    string
	config fencehttp.Config
	server *httptest.Server
}

func start(t testing.TB, s *service, change ...func(*fencehttp.Config)) *proxy {
	t.Helper()
	c := fencehttp.Config{Target: s.URL, Rules: invoices, StateDir: filepath.Join(t.TempDir(), "state"), DrainTimeout: long, Quarantine: long}
	for _, f := range change {
		f(&c)
	}
	p := &proxy{t: t, config: c}
	p.up()
	t.Cleanup(p.down)
	return p
}

func (p *proxy) up() {
	p.t.Helper()
	var err error
	if p.Proxy, err = fencehttp.New(p.config); err != nil {
		p.t.Fatal(err)
	}
	p.server = httptest.NewServer(p.Proxy)
	p.url = p.server.URL
}

// down stops the proxy abruptly, like a crash.
func (p *proxy) down() {
	if p.Proxy == nil {
		return
	}
	p.server.CloseClientConnections()
	p.server.Listener.Close()
	if err := p.Proxy.Close(); err != nil {
		p.t.Error(err)
	}
	p.Proxy = nil
}

func (p *proxy) remote() fencehttp.Remote {
	p.t.Helper()
	key, err := os.ReadFile(filepath.Join(p.config.StateDir, "admin.key"))
	if err != nil {
		p.t.Fatal(err)
	}
	return fencehttp.Remote{URL: p.url, Key: strings.TrimSpace(string(key))}
}

func (p *proxy) wantMark(resource string, want int64) {
	p.t.Helper()
	m, err := p.remote().Mark(context.Background(), resource)
	if err != nil || m.Number != want {
		p.t.Errorf("the mark of %s is %d (%v), want %d", resource, m.Number, err, want)
	}
}

// response is a response, read completely.
type response struct {
	status  int
	header  http.Header
	body    string
	problem wire.Problem
}

func (a response) String() string { return fmt.Sprintf("%d %s", a.status, a.body) }

// is compares with a status and, for a problem, its code.
func (a response) is(want string) bool {
	got := fmt.Sprint(a.status)
	if a.problem.Type != "" {
		got += " " + strings.TrimPrefix(a.problem.Type, "urn:highwater:problem:")
	}
	return got == want
}

// headers are pairs of names and values.
func headers(pairs ...string) http.Header {
	h := http.Header{}
	for i := 0; i < len(pairs); i += 2 {
		h.Add(pairs[i], pairs[i+1])
	}
	return h
}

func token(number any, more ...string) http.Header {
	h := headers(more...)
	h.Add("Fencing-Token", fmt.Sprint(number))
	return h
}

// send sends one request to a URL.
func send(ctx context.Context, method, url, body string, h http.Header) (response, error) {
	r, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return response{}, err
	}
	maps.Copy(r.Header, h)
	resp, err := http.DefaultTransport.RoundTrip(r)
	if err != nil {
		return response{}, err
	}
	defer resp.Body.Close()
	return read(resp)
}

func read(resp *http.Response) (response, error) {
	text, err := io.ReadAll(resp.Body)
	a := response{status: resp.StatusCode, header: resp.Header, body: string(text)}
	if resp.Header.Get("Content-Type") == wire.ProblemType && len(text) > 0 {
		if err := json.Unmarshal(text, &a.problem); err != nil {
			return a, err
		}
		if bytes.Contains(text, []byte(`"token"`)) {
			return a, fmt.Errorf("a rejection has a field named token: %s", text)
		}
		if a.problem.Status != a.status {
			return a, fmt.Errorf("the problem says another status: %s", text)
		}
	}
	return a, err
}

// request sends a request to the proxy and waits for the response.
func (p *proxy) request(method, path, body string, h http.Header) response {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), long)
	defer cancel()
	a, err := send(ctx, method, p.url+path, body, h)
	if err != nil {
		p.t.Fatalf("%s %s: %v", method, path, err)
	}
	return a
}

// want sends a request and checks the response.
func (p *proxy) want(want, method, path, body string, h http.Header) response {
	p.t.Helper()
	a := p.request(method, path, body, h)
	if !a.is(want) {
		p.t.Errorf("%s %s %q with %v: %v, want %s", method, path, body, h, a, want)
	}
	return a
}

func (p *proxy) put(want, body string, number any) response {
	p.t.Helper()
	return p.want(want, http.MethodPut, "/invoices/B", body, token(number))
}

// running is a request in the background.
type running struct {
	t      testing.TB
	what   string
	cancel context.CancelFunc
	done   chan response
	err    chan error
}

func (p *proxy) begin(method, path, body string, h http.Header) *running {
	ctx, cancel := context.WithTimeout(context.Background(), long)
	r := &running{p.t, method + " " + path + " " + body, cancel, make(chan response, 1), make(chan error, 1)}
	p.t.Cleanup(cancel)
	url := p.url
	go func() {
		a, err := send(ctx, method, url+path, body, h)
		if err != nil {
			r.err <- err
			return
		}
		r.done <- a
	}()
	return r
}

func (r *running) want(want string) response {
	r.t.Helper()
	select {
	case a := <-r.done:
		if !a.is(want) {
			r.t.Errorf("%s: %v, want %s", r.what, a, want)
		}
		return a
	case err := <-r.err:
		r.t.Fatalf("%s: %v", r.what, err)
	case <-time.After(long):
		r.t.Fatalf("%s: no response", r.what)
	}
	return response{}
}

// waiting checks that there is no response yet.
func (r *running) waiting() {
	r.t.Helper()
	select {
	case a := <-r.done:
		r.t.Fatalf("%s: %v, but should wait", r.what, a)
	case err := <-r.err:
		r.t.Fatalf("%s: %v, but should wait", r.what, err)
	default:
	}
}

func receive[T any](t testing.TB, c <-chan T) T {
	t.Helper()
	select {
	case v := <-c:
		return v
	case <-time.After(long):
		t.Fatal("timed out")
		panic("unreachable")
	}
}

// marked waits for a mark, which is raised before the wait for older requests.
func (p *proxy) marked(resource string, want int64) {
	p.t.Helper()
	testkit.Until(p.t, fmt.Sprintf("the mark of %s is %d", resource, want), func() bool {
		m, err := p.remote().Mark(context.Background(), resource)
		return err == nil && m.Number == want
	})
}
