package httpapi

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// subscription is an open stream of events.
type subscription struct {
	*http.Response
	t     testing.TB
	lines *bufio.Reader
}

func subscribe(t testing.TB, addr, target string, headers ...string) *subscription {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	t.Cleanup(cancel)
	req, err := http.NewRequestWithContext(ctx, "GET", "http://"+addr+target, nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		req.Header.Add(name, value)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { resp.Body.Close() })
	if resp.StatusCode != http.StatusOK {
		body, _ := io.ReadAll(resp.Body)
		t.Fatalf("%s: %d %s", target, resp.StatusCode, body)
	}
	return &subscription{resp, t, bufio.NewReader(resp.Body)}
}

// block returns the next block that is not a heartbeat.
func (s *subscription) block() string {
	s.t.Helper()
	for {
		if b := s.raw(); !strings.HasPrefix(b, ": alive\n") {
			return b
		}
	}
}

// awaitHeartbeat reads up to a heartbeat with the given position.
func (s *subscription) awaitHeartbeat(index uint64) {
	s.t.Helper()
	for b := s.raw(); b != fmt.Sprintf(": alive\nid: %s\n", at(index)); b = s.raw() {
		if !strings.HasPrefix(b, ": alive\n") {
			s.t.Fatalf("got %q, want a heartbeat", b)
		}
	}
}

func start(index uint64) string { return fmt.Sprintf(": from %s\nid: %[1]s\nretry: 500\n", at(index)) }

func cut(index uint64, reason string) string {
	return fmt.Sprintf("event: cut\nid: %s\ndata: {\"reason\":%q}\n", at(index), reason)
}

// raw returns the text up to the next empty line or the end of the stream.
func (s *subscription) raw() string {
	s.t.Helper()
	var b strings.Builder
	for {
		line, err := s.lines.ReadString('\n')
		if err == io.EOF {
			return b.String() + line + "EOF"
		}
		if err != nil {
			s.t.Fatal(err)
		}
		if line == "\n" {
			return b.String()
		}
		b.WriteString(line)
	}
}

func (s *subscription) expect(want ...string) {
	s.t.Helper()
	for _, w := range want {
		if got := s.block(); got != w {
			s.t.Fatalf("the stream says %q, want %q", got, w)
		}
	}
}

func at(index uint64) lease.EventID { return lease.EventID{Index: index} }

func event(index uint64, kind lease.EventType, resource string) lease.Event {
	return lease.Event{ID: at(index), Type: kind, Resource: resource, Token: lease.Token(index), Holder: "h", At: granted}
}

// text formats an event as a stream does.
func text(e lease.Event) string {
	return fmt.Sprintf("event: %s\nid: %s\ndata: {\"resource\":%q,\"token\":%d,\"holder\":\"h\",\"at\":\"2026-12-01T02:04:05.060Z\"}\n", e.Type, e.ID, e.Resource, e.Token)
}

func TestEventsAreStreamedAndResumed(t *testing.T) {
	f, addr := serve(t)
	f.addEvents(event(3, lease.EventGranted, "a/1"))
	s := subscribe(t, addr, "/v1/events?prefix=a/&types=granted,released")
	for name, want := range map[string]string{
		"Content-Type": "text/event-stream", "Cache-Control": "no-store", "X-Accel-Buffering": "no", "X-Content-Type-Options": "nosniff",
		"Highwater-Node": "n1", "Highwater-Leader": "n2", "Highwater-Heartbeat-Ms": "1000",
	} {
		if got := s.Header.Get(name); got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
	s.expect(start(3))
	wanted := []lease.Event{event(4, lease.EventGranted, "a/1"), event(7, lease.EventReleased, "a/2")}
	f.addEvents(wanted[0], event(5, lease.EventGranted, "b"), event(6, lease.EventExpired, "a/3"), wanted[1])
	s.expect(text(wanted[0]), text(wanted[1]))

	// Resume from an earlier ID, given in the header or the query. The header wins.
	for _, s := range []*subscription{
		subscribe(t, addr, "/v1/events?prefix=a/&after="+at(4).String()),
		subscribe(t, addr, "/v1/events?prefix=a/", "Last-Event-ID: "+at(4).String()),
		subscribe(t, addr, "/v1/events?prefix=a/&after="+at(0).String(), "Last-Event-ID: "+at(4).String()),
	} {
		s.expect(start(4), text(event(6, lease.EventExpired, "a/3")), text(wanted[1]))
	}
	head, err := http.Head("http://" + addr + "/v1/events")
	if err != nil {
		t.Fatal(err)
	}
	defer head.Body.Close()
	if head.StatusCode != http.StatusOK || head.Header.Get("Content-Type") != "text/event-stream" {
		t.Errorf("HEAD: %d %v", head.StatusCode, head.Header)
	}
}

func TestInvalidSubscriptionsAreRefused(t *testing.T) {
	f, addr := serve(t)
	f.set(func(f *fake) { f.oldest, f.end = 10, at(20) })
	for _, c := range []struct {
		target, header, field, code string
	}{
		{"?types=nothing", "", "types", "bad-request"},
		{"?types=", "", "types", "bad-request"},
		{"?types=granted,granted,,", "", "types", "bad-request"},
		{"?prefix=%ff", "", "prefix", "bad-request"},
		{"?after=7", "", "after", "bad-request"},
		{"?after=", "", "after", "bad-request"},
		{"?after=" + at(11).String() + "&after=" + at(11).String(), "", "after", "bad-request"},
		{"?limit=7", "", "limit", "bad-request"},
		{"", "Last-Event-ID: x", "Last-Event-ID", "bad-request"},
		{"", "Last-Event-ID: " + at(11).String() + "\r\nLast-Event-ID: " + at(11).String(), "Last-Event-ID", "bad-request"},
		{"?after=" + at(9).String(), "", "", "events-gone"},
	} {
		headers := []string{"X: y"}
		if c.header != "" {
			headers = append(headers, c.header)
		}
		a := send(t, addr, "GET", "/v1/events"+c.target, "", headers...)
		if p := a.problem(t); p.Type != c.code || p.Field != c.field {
			t.Errorf("%s %s: %s", c.target, c.header, a.body)
		}
	}
	if a := send(t, addr, "GET", "/v1/events?after="+at(9).String(), ""); !strings.Contains(string(a.body), at(10).String()) {
		t.Errorf("the oldest id is missing: %s", a.body)
	}
	f.set(func(f *fake) { f.err = &lease.Error{Code: lease.CodeNoLeader, RetryAfter: time.Second} })
	if a := send(t, addr, "GET", "/v1/events", ""); a.StatusCode != 503 {
		t.Errorf("%d", a.StatusCode)
	}
}

func TestStreamWaitsForALaggingNode(t *testing.T) {
	f, addr := serve(t)
	looked := make(chan struct{}, 1)
	f.set(func(f *fake) { f.end, f.polled = at(3), looked })
	first := make(chan string, 1)
	go func() {
		s := subscribe(t, addr, "/v1/events?after="+at(5).String())
		first <- s.block() + s.block()
	}()
	<-looked
	f.addEvents(event(4, lease.EventGranted, "a"), event(5, lease.EventGranted, "a"), event(6, lease.EventGranted, "a"))
	if got, want := <-first, start(5)+text(event(6, lease.EventGranted, "a")); got != want {
		t.Errorf("%q, want %q", got, want)
	}
}

// An ID that the cluster never reaches gives events-gone, with the oldest retained ID, after a wait.
func TestFutureEventIDIsGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fake{oldest: 10, end: at(20)}
		a := NewServer(Config{Authority: f, Cluster: cluster}).api
		_, _, _, err := a.firstEvents(t.Context(), &eventsQuery{after: at(30)})
		var e *lease.Error
		if !errors.As(err, &e) || e.Code != lease.CodeEventsGone || e.Oldest != at(10) {
			t.Errorf("%#v", err)
		}
	})
}

// serveModified starts a server with modified limits.
func serveModified(t testing.TB, change func(a *api)) (*fake, *Server, string) {
	f := &fake{leader: "n2"}
	s := NewServer(Config{Authority: f, Cluster: cluster})
	change(s.api)
	return f, s, listen(t, s)
}

// At the stream limit, too-busy names the limit. Closing a stream makes room.
func TestStreamLimitRefusesUntilOneCloses(t *testing.T) {
	_, _, addr := serveModified(t, func(a *api) { a.maxSubscribers = 2 })
	first := subscribe(t, addr, "/v1/events")
	subscribe(t, addr, "/v1/events")
	a := send(t, addr, "GET", "/v1/events", "")
	if p := a.problem(t); a.StatusCode != 429 || p.Type != "too-busy" || !strings.Contains(p.Detail, "limit of 2 event streams") {
		t.Errorf("%d %s", a.StatusCode, a.body)
	}
	first.Body.Close()
	for status := 0; status != http.StatusOK; {
		resp, err := http.Get("http://" + addr + "/v1/events")
		if err != nil {
			t.Fatal(err)
		}
		status = resp.StatusCode
		resp.Body.Close()
	}
}

func TestQuietStreamResumesFromHeartbeat(t *testing.T) {
	f, _, addr := serveModified(t, func(a *api) { a.keepAlive = time.Millisecond })
	s := subscribe(t, addr, "/v1/events?prefix=quiet/", "Last-Event-ID: ")
	s.expect(start(0))
	f.addEvents(event(9, lease.EventGranted, "busy/1"))
	s.awaitHeartbeat(9)
	s.Body.Close()

	f.set(func(f *fake) { f.oldest = 9 })
	missed := event(10, lease.EventGranted, "quiet/1")
	f.addEvents(missed)
	subscribe(t, addr, "/v1/events?prefix=quiet/", "Last-Event-ID: "+at(9).String()).expect(start(9), text(missed))
}

func TestUnreadyNodeEndsStreams(t *testing.T) {
	t.Parallel()
	f, addr := serve(t)
	f.addEvents(event(3, lease.EventGranted, "a"))
	s := subscribe(t, addr, "/v1/events")
	f.set(func(f *fake) { f.notYet = errors.New("cut off") })
	s.expect(start(3), cut(3, cutUnready), "EOF")
	if !s.Close {
		t.Error("the connection stays open for the next stream")
	}

	ahead := "Last-Event-ID: " + at(7).String()
	if p := send(t, addr, "GET", "/v1/events", "", ahead).problem(t); p.Type != "no-leader" {
		t.Errorf("new stream: %+v", p)
	}
	subscribe(t, addr, "/v1/events", ahead, "Accept: text/event-stream").expect(start(7), cut(7, cutUnready), "EOF")
}

// A stream pauses between polls however many events occur, so that idle subscribers cannot overload the node.
func TestStreamsPauseBetweenPolls(t *testing.T) {
	f, _, addr := serveModified(t, func(a *api) { a.pollPause, a.keepAlive = time.Hour, time.Millisecond })
	s := subscribe(t, addr, "/v1/events?prefix=a")
	s.expect(start(0))
	f.addEvents(event(1, lease.EventGranted, "a"))
	s.expect(text(event(1, lease.EventGranted, "a")))
	for i := range uint64(100) {
		f.addEvents(event(i+2, lease.EventGranted, "b"))
		s.awaitHeartbeat(1)
	}
	f.set(func(f *fake) {
		if f.polls != 2 {
			t.Errorf("it has looked %d times", f.polls)
		}
	})
}

// A reader that blocks a write is disconnected with a reason.
func TestSlowReaderIsCutOff(t *testing.T) {
	_, _, addr := serveModified(t, func(a *api) { a.slowReader = 0 })
	s := subscribe(t, addr, "/v1/events")
	s.expect(start(0), cut(0, "the client is reading too slowly"), "EOF")
}

// A reader that never reads holds one write, and only until the deadline.
func TestStuckReaderIsDisconnected(t *testing.T) {
	f, s, addr := serveModified(t, func(a *api) { a.stuckReader = 100 * time.Millisecond })
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := io.WriteString(conn, "GET /v1/events HTTP/1.1\r\nHost: "+addr+"\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	if head, err := bufio.NewReaderSize(conn, 16).ReadString('\n'); err != nil || !strings.Contains(head, "200") { // the stream has started
		t.Fatal(head, err)
	}
	long := strings.Repeat("n", 500)
	var sent uint64
	testkit.Until(t, "the subscriber to be dropped", func() bool {
		for range 1000 { // until the socket's buffers are full
			sent++
			f.addEvents(event(sent, lease.EventGranted, long))
		}
		return s.api.subscribers.Load() == 0
	})
}

func TestStreamEndsWhenItsEventsAreDropped(t *testing.T) {
	f, addr := serve(t)
	s := subscribe(t, addr, "/v1/events")
	s.expect(start(0))
	f.set(func(f *fake) { f.oldest = 5 })
	f.addEvents(event(7, lease.EventGranted, "a"))
	s.expect(cut(0, "the next events are no longer retained"), "EOF")
}

// A node that stops ends its streams with a reason, and does not wait for readers.
func TestStoppingNodeCutsStreams(t *testing.T) {
	f := &fake{}
	server := NewServer(Config{Authority: f, Cluster: cluster})
	addr := listen(t, server)
	s := subscribe(t, addr, "/v1/events")
	s.expect(start(0))
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	if err := server.Shutdown(ctx); err != nil {
		t.Error(err)
	}
	s.expect(cut(0, "the node is shutting down"), "EOF")
}
