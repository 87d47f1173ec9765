package fencehttp_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/fence/fencehttp"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// brief shortens the drain timeout.
func brief(c *fencehttp.Config) { c.DrainTimeout = 20 * time.Millisecond }

func TestRequestRunsToItsEndAfterADisconnect(t *testing.T) {
	for _, name := range []string{"before the response", "within the response"} {
		t.Run(name, func(t *testing.T) {
			s := newService(t)
			p := start(t, s, brief)
			at, resume, canceled := make(chan struct{}), make(chan struct{}), make(chan bool, 1)
			s.handler = func(w http.ResponseWriter, r *http.Request) {
				io.Copy(io.Discard, r.Body)
				if r.Header.Get("Fencing-Token") != "52" {
					return
				}
				if name == "within the response" {
					w.Write(make([]byte, 64<<10))
					http.NewResponseController(w).Flush()
				}
				close(at)
				<-resume
				canceled <- r.Context().Err() != nil
				w.Write(make([]byte, 1<<20)) // more than the buffers hold
			}
			old := p.begin("PUT", "/invoices/B", "x", token(52))
			receive(t, at)
			old.cancel()
			receive(t, old.err)
			// Every attempt with a larger token waits for the service.
			for range 5 {
				p.put("503 draining", "next", 53)
			}
			p.put("412 stale-token", "late", 52)
			close(resume)
			if receive(t, canceled) {
				t.Error("the client's hanging up has reached the service")
			}
			testkit.Until(t, "53 passes", func() bool { return p.request("PUT", "/invoices/B", "next", token(53)).is("200") })
		})
	}
}

func TestDisconnectedWaiterRaisesTheMarkAndWritesNothing(t *testing.T) {
	s := newService(t)
	p := start(t, s)
	slow := s.hold("slow")
	old := p.begin("PUT", "/invoices/B", "slow", token(50))
	resume := receive(t, slow)
	waiter := p.begin("DELETE", "/invoices/B", "", token(51)) // a body would be read before the request waits
	p.marked("invoices/B", 51)
	waiter.cancel()
	receive(t, waiter.err)
	close(resume)
	old.want("200")
	p.put("200", "next", 51)
	if n := s.requests(); n > 3 {
		t.Errorf("%d requests have reached the service", n)
	}
	p.put("412 stale-token", "late", 50)
}

func TestUnknownOutcomeCausesQuarantine(t *testing.T) {
	for name, c := range map[string]struct {
		handler http.HandlerFunc
		want    string
	}{
		"before the response": {func(w http.ResponseWriter, r *http.Request) { panic(http.ErrAbortHandler) }, "502 backend-failed"},
		"within the response": {func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Length", "100000")
			w.Write(make([]byte, 50_000))
			http.NewResponseController(w).Flush()
			panic(http.ErrAbortHandler)
		}, ""},
		"a gateway gives up": {func(w http.ResponseWriter, r *http.Request) { w.WriteHeader(http.StatusGatewayTimeout) }, "504"},
		"a gateway has lost": {func(w http.ResponseWriter, r *http.Request) { w.WriteHeader(http.StatusBadGateway) }, "502"},
		"a router gives up":  {func(w http.ResponseWriter, r *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) }, "503"},
		"a cache gives up":   {func(w http.ResponseWriter, r *http.Request) { w.WriteHeader(524) }, "524"},
		"no HTTP":            {func(w http.ResponseWriter, r *http.Request) { hijacked(w, "garbage\r\n\r\n") }, "502 backend-failed"},
		"another protocol": {func(w http.ResponseWriter, r *http.Request) {
			hijacked(w, "HTTP/1.1 101 Go\r\nConnection: Upgrade\r\nUpgrade: x\r\n\r\n")
		}, "502 backend-failed"},
		"a response that ends": {func(w http.ResponseWriter, r *http.Request) {
			hijacked(w, "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nabc")
		}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			s := newService(t)
			p := start(t, s, brief)
			s.handler = c.handler
			a, err := send(t.Context(), "PUT", p.url+"/invoices/B", "x", token(50))
			switch {
			case c.want == "" && err == nil:
				t.Errorf("a response that was cut off came as %v", a)
			case c.want != "" && !a.is(c.want):
				t.Errorf("%v, %v, want %s", a, err, c.want)
			case a.problem.Type != "" && a.problem.Applied != "unknown":
				t.Errorf("it says %+v", a.problem)
			}
			s.mu.Lock()
			s.handler = nil
			s.mu.Unlock()
			n := s.requests()
			busy := p.put("503 draining", "next", 51)
			if !strings.Contains(busy.problem.Detail, "quarantine") {
				t.Errorf("the cause is not named: %v", busy)
			}
			if wait, _ := strconv.Atoi(busy.header.Get("Retry-After")); wait < 20 || wait > 30 {
				t.Errorf("it says to wait %d s of %v", wait, p.config.Quarantine)
			}
			p.put("412 stale-token", "late", 50)
			if s.requests() != n {
				t.Error("it has reached the service")
			}
			p.want("200", "PUT", "/invoices/C", "c", token(7)) // other resources are not affected
			if c, err := p.Status(); err != nil || c.Quarantined != 1 {
				t.Errorf("%+v, %v", c, err)
			}
		})
	}
}

func TestFailedRequestNamesItsCause(t *testing.T) {
	s := newService(t)
	p := start(t, s, func(c *fencehttp.Config) { c.Quarantine = 10 * time.Millisecond })
	expect := func(got response, applied lease.Applied, cause string) {
		t.Helper()
		if got.problem.ToError().Applied != applied || !strings.Contains(got.problem.Detail, cause) {
			t.Errorf("%v, want applied %s and %q", got, applied, cause)
		}
	}
	held := s.hold("slow")
	slow := p.begin("PUT", "/invoices/B", "slow", token(50))
	receive(t, held)
	p.put("200", "next", 51)
	select {
	case got := <-slow.done:
		expect(got, lease.AppliedUnknown, "blocked a larger token")
	case <-slow.err: // aborting also interrupts the client's connection
	}

	conn, err := net.Dial("tcp", strings.TrimPrefix(p.url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	io.WriteString(conn, line("PUT", "/invoices/C", "Fencing-Token: 50", "Transfer-Encoding: chunked")+"1\r\nx\r\nzz\r\n")
	if text, _ := io.ReadAll(conn); !strings.Contains(string(text), "body was truncated, invalid") {
		t.Errorf("an invalid chunk: %s", text)
	}

	s.mu.Lock()
	s.handler = func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }
	s.mu.Unlock()
	expect(p.request("GET", "/invoices/B", "", nil), lease.AppliedNo, "incomplete response")
	expect(p.request("GET", "/invoices/B/send", "", token(51)), lease.AppliedUnknown, "incomplete response")
}

func hijacked(w http.ResponseWriter, response string) {
	conn, _, err := w.(http.Hijacker).Hijack()
	if err != nil {
		panic(err)
	}
	io.WriteString(conn, response)
	conn.Close()
}

func TestQuarantineEndsAndSparesTheSameToken(t *testing.T) {
	s := newService(t)
	p := start(t, s, func(c *fencehttp.Config) { c.Quarantine = 50 * time.Millisecond })
	s.handler = func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("X-Break") != "" {
			panic(http.ErrAbortHandler)
		}
	}
	p.want("502 backend-failed", "PUT", "/invoices/B", "x", token(50, "X-Break", "1"))
	p.put("200", "same", 50)
	p.put("200", "next", 51)
	if c, err := p.Status(); err != nil || c.Quarantined != 0 || c.UnderWay != 0 {
		t.Errorf("%+v, %v", c, err)
	}
}

func TestUnreachableServiceCausesNoQuarantine(t *testing.T) {
	s := newService(t)
	p := start(t, s, brief)
	s.Close()
	for _, n := range []int{50, 51} {
		if a := p.put("502 backend-failed", "x", n); a.problem.Applied != "no" {
			t.Errorf("it says %+v", a.problem)
		}
	}
	p.put("412 stale-token", "late", 50)
	if a := p.want("502 backend-failed", "GET", "/invoices/B", "", nil); a.problem.Applied != "no" {
		t.Errorf("it says %+v", a.problem)
	}
}

func TestEqualTokensRunConcurrently(t *testing.T) {
	s := newService(t)
	p := start(t, s)
	slow := s.hold("slow")
	var all []*running
	for range 3 {
		all = append(all, p.begin("PUT", "/invoices/B", "slow", token(50)))
	}
	var resume []chan struct{}
	for range all {
		resume = append(resume, receive(t, slow))
	}
	next := p.begin("PUT", "/invoices/B", "next", token(51))
	p.marked("invoices/B", 51)
	for _, c := range resume { // in the order of arrival
		next.waiting()
		close(c)
	}
	for _, r := range all {
		r.want("200")
	}
	next.want("200")
	if s.value("/invoices/B") != "next" {
		t.Error("the last value is not the newest writer's")
	}
}

func TestWaiterOvertakenByALargerTokenIsStale(t *testing.T) {
	s := newService(t)
	p := start(t, s)
	slow := s.hold("slow")
	p.begin("PUT", "/invoices/B", "slow", token(50))
	resume := receive(t, slow)
	second := p.begin("PUT", "/invoices/B", "second", token(51))
	p.marked("invoices/B", 51)
	third := p.begin("PUT", "/invoices/B", "third", token(52))
	p.marked("invoices/B", 52)
	close(resume)
	second.want("412 stale-token")
	third.want("200")
}

func TestConcurrentWritersAreOrderedByToken(t *testing.T) {
	s := newService(t)
	p := start(t, s)
	var under, broken atomic.Int64
	s.handler = func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		n, _ := strconv.ParseInt(r.Header.Get("Fencing-Token"), 10, 64)
		if before := under.Swap(n); before != 0 && before != n {
			broken.Add(1)
		}
		http.NewResponseController(w).Flush()
		under.CompareAndSwap(n, 0)
	}
	var all []*running
	for n := 1; n <= 60; n++ {
		all = append(all, p.begin("PUT", "/invoices/B", "x", token(n)))
	}
	written := 0
	for n, r := range all {
		a := receive(t, r.done)
		switch {
		case a.is("200"):
			written++
		case !a.is("412 stale-token") || int64(a.problem.HighWater) <= int64(n+1):
			t.Errorf("%d: %v", n+1, a)
		}
	}
	if written == 0 || broken.Load() > 0 {
		t.Errorf("%d were written, %d beside one of another token", written, broken.Load())
	}
	p.wantMark("invoices/B", 60)
}

func TestContinueIsSentOnlyForAnAdmittedToken(t *testing.T) {
	s := newService(t)
	p := start(t, s)
	p.put("200", "b", 42)
	for _, c := range []struct {
		number int
		want   []string
	}{{41, []string{"412"}}, {43, []string{"100", "200"}}} {
		conn, err := net.Dial("tcp", strings.TrimPrefix(p.url, "http://"))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		conn.SetDeadline(time.Now().Add(long))
		io.WriteString(conn, line("PUT", "/invoices/B", fmt.Sprint("Fencing-Token: ", c.number), "Content-Length: 4", "Expect: 100-continue"))
		in := bufio.NewReader(conn)
		for _, want := range c.want {
			resp, err := http.ReadResponse(in, nil)
			if err != nil || strconv.Itoa(resp.StatusCode) != want {
				t.Fatalf("%d: %v, %v, want %s", c.number, resp, err, want)
			}
			if want == "100" {
				io.WriteString(conn, "body")
			}
		}
	}
	if s.value("/invoices/B") != "body" {
		t.Errorf("the value is %q", s.value("/invoices/B"))
	}
}

func TestStalledClientDoesNotBlockItsSuccessorForever(t *testing.T) {
	t.Run("body", func(t *testing.T) {
		s := newService(t)
		p := start(t, s, func(c *fencehttp.Config) { c.Quarantine = time.Millisecond })
		fencehttp.SetStall(p.Proxy, 50*time.Millisecond)
		conn, err := net.Dial("tcp", strings.TrimPrefix(p.url, "http://"))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		io.WriteString(conn, line("PUT", "/invoices/B", "Fencing-Token: 50", "Content-Length: 400000")+"half")
		p.marked("invoices/B", 50)
		p.put("200", "next", 51)
		if got := s.value("/invoices/B"); got != "next" {
			t.Errorf("the value is %q", got)
		}
	})
	t.Run("response", func(t *testing.T) {
		s := newService(t)
		p := start(t, s)
		fencehttp.SetStall(p.Proxy, 50*time.Millisecond)
		s.handler = func(w http.ResponseWriter, r *http.Request) {
			io.Copy(io.Discard, r.Body)
			if r.Header.Get("Fencing-Token") == "50" {
				w.Write(make([]byte, 32<<20))
			}
		}
		conn, err := net.Dial("tcp", strings.TrimPrefix(p.url, "http://"))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		io.WriteString(conn, line("PUT", "/invoices/B", "Fencing-Token: 50", "Content-Length: 0"))
		p.marked("invoices/B", 50)
		p.put("200", "next", 51)
	})
	// No deadline remains on a connection that did not stall.
	t.Run("none", func(t *testing.T) {
		s := newService(t)
		p := start(t, s)
		fencehttp.SetStall(p.Proxy, time.Millisecond)
		slow := s.hold("slow")
		r := p.begin("PUT", "/invoices/B", "slow", token(50))
		resume := receive(t, slow)
		<-time.After(20 * time.Millisecond) // far above the stall timeout, which applies only to the client
		close(resume)
		r.want("200")
		p.put("200", "again", 50)
	})
}

func TestEndlessRequestIsAbortedForALargerToken(t *testing.T) {
	trickle := func(t *testing.T, p *proxy, header, piece string) {
		conn, err := net.Dial("tcp", strings.TrimPrefix(p.url, "http://"))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		io.WriteString(conn, line("PUT", "/invoices/B", "Fencing-Token: 50", header))
		go func() {
			for err == nil {
				_, err = io.WriteString(conn, piece)
				time.Sleep(time.Millisecond)
			}
		}()
	}
	for name, begin := range map[string]func(t *testing.T, s *service, p *proxy){
		"a long body": func(t *testing.T, _ *service, p *proxy) { trickle(t, p, "Content-Length: 600000", "x") },
		"a stream":    func(t *testing.T, _ *service, p *proxy) { trickle(t, p, "Transfer-Encoding: chunked", "1\r\nx\r\n") },
		"the service": func(t *testing.T, s *service, p *proxy) {
			slow := s.hold("slow")
			p.begin("PUT", "/invoices/B", "slow", token(50))
			receive(t, slow)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newService(t)
			p := start(t, s, brief, func(c *fencehttp.Config) { c.Quarantine = 100 * time.Millisecond })
			begin(t, s, p)
			p.marked("invoices/B", 50)
			testkit.Until(t, "51 passes", func() bool { return p.request("PUT", "/invoices/B", "next", token(51)).is("200") })
			if got := s.value("/invoices/B"); got != "next" {
				t.Errorf("the value is %q", got)
			}
			p.put("412 stale-token", "late", 50)
		})
	}
}

// An abort that interrupts net/http's own read cancels every later request of that connection. That depends on a race,
// so the test has several rounds.
func TestConnectionIsReusableAfterAnAbort(t *testing.T) {
	s := newService(t)
	p := start(t, s, brief, func(c *fencehttp.Config) { c.Quarantine = 10 * time.Millisecond })
	reused := 0
	for i := range 10 {
		conn, err := net.Dial("tcp", strings.TrimPrefix(p.url, "http://"))
		if err != nil {
			t.Fatal(err)
		}
		slow := s.hold("slow")
		io.WriteString(conn, line("PUT", "/invoices/B", "Fencing-Token: "+strconv.Itoa(2*i+1), "Content-Length: 4")+"slow")
		receive(t, slow)
		testkit.Until(t, "the next token passes", func() bool { return p.request("PUT", "/invoices/B", "next", token(2*i+2)).is("200") })
		responses := bufio.NewReader(conn)
		resp, err := http.ReadResponse(responses, nil)
		if err == nil && !resp.Close {
			reused++
			for _, request := range []string{
				line("PUT", "/invoices/B", "Fencing-Token: "+strconv.Itoa(2*i+2), "Content-Length: 4") + "more",
				line("GET", "/feed"),
			} {
				io.Copy(io.Discard, resp.Body)
				io.WriteString(conn, request)
				if resp, err = http.ReadResponse(responses, nil); err != nil {
					t.Fatalf("%q: %v", request, err)
				} else if resp.StatusCode != http.StatusOK {
					t.Fatalf("%q: %s", request, resp.Status)
				}
			}
		}
		conn.Close()
	}
	if reused == 0 {
		t.Error("no connection stayed open")
	}
}

func TestServiceMayUseHTTP2OverTLS(t *testing.T) {
	s := newService(t)
	tls := httptest.NewUnstartedServer(s)
	tls.EnableHTTP2 = true
	tls.StartTLS()
	t.Cleanup(tls.Close)
	p := start(t, s, brief, func(c *fencehttp.Config) { c.Target, c.Transport = tls.URL, tls.Client().Transport })
	slow := s.hold("slow")
	old := p.begin("PUT", "/invoices/B", "slow", token(50))
	resume := receive(t, slow)
	if s.last(t).ProtoMajor != 2 {
		t.Fatalf("the service was asked by %s", s.last(t).Proto)
	}
	old.cancel()
	receive(t, old.err)
	p.put("503 draining", "next", 51)
	close(resume)
	testkit.Until(t, "51 passes", func() bool { return p.request("PUT", "/invoices/B", "next", token(51)).is("200") })
	p.put("412 stale-token", "late", 50)
	if s.value("/invoices/B") != "next" {
		t.Errorf("the value is %q", s.value("/invoices/B"))
	}
}

func TestReadIsCancelledWithItsClient(t *testing.T) {
	s := newService(t)
	p := start(t, s)
	at, gone := make(chan struct{}), make(chan struct{})
	s.handler = func(w http.ResponseWriter, r *http.Request) {
		close(at)
		<-r.Context().Done()
		close(gone)
	}
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		<-at
		cancel()
	}()
	if _, err := send(ctx, "GET", p.url+"/invoices/B", "", nil); err == nil {
		t.Error("a response came")
	}
	receive(t, gone)
}
