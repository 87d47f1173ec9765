package overload

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// patience bounds every wait of these tests. No test depends on its length.
const patience = time.Minute

// server responds to /upload after buffering the body, to /download with 32 MiB, and to /wait when release closes.
type server struct {
	*Limiter
	http    http.Server
	addr    string
	waiting chan struct{}
	release chan struct{}
}

func newServer(c Config) *server {
	c.Logger = hclog.NewNullLogger()
	s := &server{Limiter: New(c), waiting: make(chan struct{}, 100), release: make(chan struct{})}
	s.buffers.maxWait = patience
	s.http.Handler, s.http.ErrorLog = s, c.Logger.StandardLogger(nil)
	return s
}

var download = make([]byte, 32<<20)

func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch r.URL.Path {
	case "/upload":
		reservation, err := s.Reserve(r.Context(), r.ContentLength)
		defer reservation.Release()
		if err == nil {
			_, err = io.Copy(io.Discard, r.Body)
		}
		if errors.Is(err, lease.ErrTooBusy) {
			w.WriteHeader(http.StatusTooManyRequests)
		}
	case "/download":
		w.Write(download)
	case "/wait":
		s.waiting <- struct{}{}
		<-s.release
	}
}

func (s *server) start(t *testing.T, config *tls.Config) *server {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s.addr = l.Addr().String()
	if config != nil {
		l = tls.NewListener(l, config)
	}
	done := make(chan error)
	go func() { done <- s.Serve(&s.http, l) }()
	t.Cleanup(func() {
		s.http.Close()
		<-done
	})
	return s
}

// send opens a connection and writes text to it.
func (s *server) send(t *testing.T, text string) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", s.addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(patience))
	go io.WriteString(c, text)
	return c
}

// succeed retries a request until it gets 200, because a test that is paused looks like a slow client.
func (s *server) succeed(t *testing.T, text string) {
	t.Helper()
	testkit.Until(t, "a request to succeed", func() bool { return statusOf(s.send(t, text)) == http.StatusOK })
}

func get(path string) string { return "GET " + path + " HTTP/1.1\r\nHost: h\r\n\r\n" }

func upload(announced, sent int) string {
	return fmt.Sprintf("POST /upload HTTP/1.1\r\nHost: h\r\nContent-Length: %d\r\n\r\n%s",
		announced, strings.Repeat("x", sent))
}

// statusOf returns the status of the next response, or zero without one.
func statusOf(c net.Conn) int {
	response, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		return 0
	}
	return response.StatusCode
}

func TestStalledConnectionsMakeRoom(t *testing.T) {
	for name, text := range map[string]string{
		"silent":                  "",
		"idle":                    get("/"),
		"unfinished headers":      "GET / HTTP/1.1\r\nHost",
		"unfinished body":         upload(100, 1),
		"unfinished, unused body": strings.Replace(upload(100, 1), "/upload", "/", 1),
		"unread response":         get("/download"),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newServer(Config{Connections: 1}).start(t, nil)
			s.send(t, text)
			s.succeed(t, get("/"))
			if s.Counts()[Connections] == 0 || s.Usage().Connections > 1 {
				t.Errorf("counts %v, usage %+v", s.Counts(), s.Usage())
			}
		})
	}
}

func TestUnfinishedHandshakeMakesRoom(t *testing.T) {
	certified := httptest.NewTLSServer(nil)
	defer certified.Close()
	s := newServer(Config{Connections: 1}).start(t, certified.TLS)
	s.send(t, "\x16\x03\x01\x02\x00")
	client := certified.Client()
	client.Timeout = patience
	testkit.Until(t, "a request to succeed", func() bool {
		response, err := client.Get("https://" + s.addr)
		return err == nil && response.Body.Close() == nil
	})
}

func TestTricklingClientMakesRoom(t *testing.T) {
	s := newServer(Config{Connections: 1}).start(t, nil)
	slow := s.send(t, "")
	go func() {
		for _, err := io.WriteString(slow, upload(1<<20, 0)); err == nil; _, err = io.WriteString(slow, "x") {
			time.Sleep(connectionGrace / 10)
		}
	}()
	s.succeed(t, get("/"))
}

// This also pins how net/http watches a connection while its handler runs; see conn.Read.
func TestRunningRequestIsNotEvicted(t *testing.T) {
	s := newServer(Config{Connections: 2}).start(t, nil)
	running := s.send(t, get("/wait"))
	<-s.waiting
	s.send(t, "") // stalls for less time than the first has been running
	s.succeed(t, get("/"))
	close(s.release)
	if got := statusOf(running); got != http.StatusOK {
		t.Errorf("the running request got status %d", got)
	}
}

func TestBusyConnectionsTakeTurns(t *testing.T) {
	s := newServer(Config{Connections: 1})
	s.conns.grace = patience
	busy := s.start(t, nil).send(t, get("/wait")+get("/")+get("/"))
	<-s.waiting
	s.send(t, get("/"))
	testkit.Until(t, "the new connection to wait", s.conns.crowded.Load)
	close(s.release)
	if all, _ := io.ReadAll(busy); bytes.Count(all, []byte("200 OK")) != 2 || !bytes.Contains(all, []byte("close")) {
		t.Errorf("the busy connection was not closed after its next response:\n%s", all)
	}
}

func TestStalledClientsLoseTheirMemory(t *testing.T) {
	for name, c := range map[string]struct {
		text   string
		status int
	}{
		"headers":  {"GET / HTTP/1.1\r\nX: " + strings.Repeat("x", 30<<10), 0},
		"upload":   {upload(1<<20, 100<<10), http.StatusTooManyRequests},
		"download": {get("/download"), http.StatusOK},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newServer(Config{Connections: 100, Memory: 1})
			// Leave room for one reservation of 1 MiB, and no more.
			ballast := s.buffers.charge(nil, s.buffers.size-2<<20)
			s.start(t, nil)
			stalled := s.send(t, c.text)
			testkit.Until(t, "the client to hold memory", func() bool {
				return s.Usage().BufferedBytes > ballast.size || s.Counts()[SlowClient] > 0
			})
			s.succeed(t, upload(1<<20, 1<<20))
			if got := statusOf(stalled); got != c.status {
				t.Errorf("the stalled client got status %d, want %d", got, c.status)
			}
			ballast.Release()
			testkit.Until(t, "the eviction to be counted", func() bool { return s.Counts()[SlowClient] > 0 })
			testkit.Until(t, "all memory to be free", func() bool { return s.Usage().BufferedBytes == 0 })
		})
	}
}

func TestTimeoutsAreReported(t *testing.T) {
	const soon = 20 * time.Millisecond
	for limit, c := range map[Limit]struct {
		text string
		set  func(*http.Server)
	}{
		HeaderTimeout: {"GET /", func(s *http.Server) { s.ReadHeaderTimeout = soon }},
		BodyTimeout:   {upload(9, 1), func(s *http.Server) { s.ReadTimeout, s.ReadHeaderTimeout = soon, patience }},
		WriteTimeout:  {get("/download"), func(s *http.Server) { s.WriteTimeout = soon }},
		IdleTimeout:   {get("/"), func(s *http.Server) { s.IdleTimeout = soon }},
	} {
		s := newServer(Config{Connections: 10})
		c.set(&s.http)
		s.start(t, nil).send(t, c.text)
		testkit.Until(t, string(limit), func() bool { return s.Counts()[limit] == 1 })
		for other, n := range s.Counts() {
			if other != limit && n != 0 {
				t.Errorf("%s also counts as %s", limit, other)
			}
		}
	}
}

func TestSmallRequestsGetMemoryFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New(Config{Connections: 3 * 16, Memory: 128 << 20, Logger: hclog.NewNullLogger()}) // 8 MiB, 3 waiters
		var held []*Reservation
		for range 7 {
			r, err := l.Reserve(t.Context(), 1<<20)
			if err != nil {
				t.Fatal(err)
			}
			held = append(held, r)
		}
		begun, results := time.Now(), make(chan string, 5)
		for i, n := range []int64{1 << 20, 600 << 10, 1 << 20, 1 << 20, 100 << 10} {
			go func() {
				_, err := l.Reserve(t.Context(), n)
				results <- fmt.Sprint(i, " ", errors.Is(err, lease.ErrTooBusy), " ", time.Since(begun))
			}()
			synctest.Wait()
		}
		time.Sleep(time.Second)
		held[0].Release()
		held[0].Release()
		// The oldest large request loses its place. The smallest still fits, and the next smallest is served first.
		got := []string{<-results, <-results, <-results}
		if want := "[0 true 0s 4 false 0s 1 false 1s]"; fmt.Sprint(got) != want {
			t.Errorf("got %v, want %v", got, want)
		}
		for range 2 {
			if got := <-results; !strings.HasSuffix(got, "true 2s") {
				t.Errorf("a large request ended with %q", got)
			}
		}
		if got := l.Counts()[RequestMemory]; got != 3 {
			t.Errorf("counted %d refusals", got)
		}
		time.Sleep(pollInterval) // the sweep ends
	})
}

func TestLargeWorkDoesNotDelaySmallWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New(Config{Connections: 1, Memory: 256 << 20, Logger: hclog.NewNullLogger()})
		large, err := l.StartWork(t.Context(), 1<<20, false, 1<<30)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		if _, err := l.StartWork(ctx, 40<<10, false, 1<<20); err != nil {
			t.Errorf("small work: %v", err)
		}
		if _, err := l.StartWork(ctx, 1<<20, false, 1); err != context.DeadlineExceeded {
			t.Errorf("large work beyond the budget: %v", err)
		}
		large.Finish()
		large.Finish()
		if _, err := l.StartWork(t.Context(), 1<<20, false, 1<<30); err != nil {
			t.Error(err)
		}
	})
}

func TestLimitIsLoggedOnceAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		l := New(Config{Connections: 8, Logger: hclog.New(&hclog.LoggerOptions{Output: &log})})
		for i := range 10 {
			if err := l.Park(); errors.Is(err, lease.ErrTooBusy) != (i >= 7) {
				t.Errorf("request %d: %v", i, err)
			}
		}
		time.Sleep(logInterval)
		l.Unpark()
		if l.Park() != nil || l.Park() == nil {
			t.Error("Unpark did not free exactly one place")
		}
		lines := strings.Split(strings.TrimSpace(log.String()), "\n")
		if len(lines) != 2 || !strings.Contains(lines[1], "limit=long_requests times=3") || l.Counts()[LongRequests] != 4 {
			t.Errorf("counts %v, log:\n%s", l.Counts(), &log)
		}
	})
}
