package fencehttp_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/highwater/highwater/fence/fencehttp"
	"github.com/highwater/highwater/internal/testkit"
)

// dial opens a connection that ends with the test, and sends text.
func (p *proxy) dial(text string) net.Conn {
	p.t.Helper()
	conn, err := net.Dial("tcp", strings.TrimPrefix(p.url, "http://"))
	if err != nil {
		p.t.Fatal(err)
	}
	p.t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(2 * long))
	io.WriteString(conn, text)
	return conn
}

// serve makes the proxy listen through Proxy.Serve, with its connection limit.
func (p *proxy) serve() {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		p.t.Fatal(err)
	}
	go p.Proxy.Serve(l)
	p.url = "http://" + l.Addr().String()
}

func (p *proxy) reached(limit string) bool {
	s, err := p.Status()
	return err == nil && s.LimitsReached[limit] > 0
}

func (p *proxy) awaitLimit(limit string) {
	p.t.Helper()
	testkit.Until(p.t, "the status counts "+limit, func() bool { return p.reached(limit) })
}

func wantResponse(t *testing.T, in *bufio.Reader, status int) {
	t.Helper()
	if resp, err := http.ReadResponse(in, nil); err != nil || resp.StatusCode != status {
		t.Fatalf("got %v, %v; want status %d", resp, err, status)
	}
}

// smallMemory selects the lowest limits: 256 connections, of which 224 may wait, and 8 MiB of buffers.
func smallMemory(c *fencehttp.Config) { c.MemoryLimit = 1 }

func TestSlowSmallBodyDoesNotBlockTheNextHolder(t *testing.T) {
	s := newService(t)
	p := start(t, s, brief)
	conn := p.dial(line("PUT", "/invoices/B", "Fencing-Token: 50", "Content-Length: 4", "Expect: 100-continue"))
	in := bufio.NewReader(conn)
	wantResponse(t, in, http.StatusContinue) // the proxy is now reading the body
	p.put("200", "next", 51)
	io.WriteString(conn, "late")
	wantResponse(t, in, http.StatusPreconditionFailed)
	if got := s.value("/invoices/B"); got != "next" {
		t.Errorf("the value is %q", got)
	}
}

func TestIdleConnectionsMakeRoom(t *testing.T) {
	p := start(t, newService(t), smallMemory)
	p.serve()
	// If the machine stalls, the connections can time out before they reach the limit.
	testkit.Until(t, "the limit is reached", func() bool {
		for range 300 {
			p.dial("PUT /invoices/B HTTP/1.1\r\n")
		}
		p.want("200", "PUT", "/invoices/B", "b", token(42, "Connection", "close"))
		return p.reached("connections")
	})
}

func TestStalledUploadsGiveUpTheirMemory(t *testing.T) {
	p := start(t, newService(t), smallMemory)
	p.serve()
	for range 150 { // over 9 MiB
		p.dial(line("PUT", "/invoices/B", "Fencing-Token: 50", "Content-Length: 65536") + "x")
	}
	testkit.Until(t, "a complete upload passes, and stalled ones are evicted", func() bool {
		a, err := send(t.Context(), "PUT", p.url+"/invoices/C", strings.Repeat("x", 65536), token(7))
		return err == nil && a.is("200") && p.reached("slow_client")
	})
	p.put("200", "next", 51)
	if s, err := p.Status(); err != nil || s.Quarantined != 0 {
		t.Errorf("status: %+v, %v", s, err)
	}
}

func TestWaitingRequestsLeaveRoomForTheStatus(t *testing.T) {
	s := newService(t)
	p := start(t, s, smallMemory)
	p.serve()
	s.handler = func(http.ResponseWriter, *http.Request) { <-s.over }
	for range 224 {
		p.dial(line("GET", "/feed"))
	}
	testkit.Until(t, "all requests have arrived", func() bool { return s.requests() == 224 })
	if a := p.put("429 too-busy", "b", 42); a.header.Get("Retry-After") == "" {
		t.Errorf("no Retry-After: %v", a.header)
	}
	p.wantMark("invoices/B", 0)
	p.awaitLimit("long_requests")
}

func TestLimitsOfTheGateAreCountedAndLogged(t *testing.T) {
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	s := newService(t)
	p := start(t, s, brief, func(c *fencehttp.Config) {
		c.Quarantine, c.Logger = time.Hour, hclog.New(&hclog.LoggerOptions{Output: log})
	})
	s.handler = func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusGatewayTimeout) }
	p.put("504", "unknown", 50)
	p.awaitLimit("quarantine")
	for range 3 {
		p.put("503 draining", "next", 51)
	}
	status, err := p.remote().Status(t.Context())
	if err != nil || status.LimitsReached["drain_timeout"] != 3 {
		t.Errorf("status: %+v, %v", status, err)
	}
	text, _ := os.ReadFile(log.Name())
	if strings.Count(string(text), "limit=quarantine") != 1 || strings.Count(string(text), "limit=drain_timeout") != 1 {
		t.Errorf("want one line for each limit:\n%s", text)
	}
}

// Finished requests are cleared from memory and from the file in batches of 1,000.
func TestManyFinishedRequestsAreNotQuarantinedAfterARestart(t *testing.T) {
	p := start(t, newService(t))
	var all sync.WaitGroup
	for worker := range 100 {
		all.Go(func() {
			for i := range 12 {
				r := httptest.NewRequest("PUT", fmt.Sprintf("/invoices/%d-%d", worker, i), nil)
				r.Header = token(42)
				p.ServeHTTP(httptest.NewRecorder(), r)
			}
		})
	}
	all.Wait()
	p.down()
	p.up()
	if s, err := p.Status(); err != nil || s.Marks != 1200 || s.Quarantined != 0 {
		t.Errorf("status: %+v, %v", s.Counts, err)
	}
}
