package httpapi

// The tests in this file check what a node assumes about net/http, so that a new Go cannot change it in silence.

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// sendRaw opens a connection, and sends text that need not be a complete request.
func sendRaw(t *testing.T, addr, text string) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	testkit.Must(t, err)
	t.Cleanup(func() { conn.Close() })
	testkit.Must(t, conn.SetDeadline(time.Now().Add(testkit.Patience)))
	_, err = io.WriteString(conn, text)
	testkit.Must(t, err)
	return conn
}

func wantRawStatus(t *testing.T, conn net.Conn, want int) {
	t.Helper()
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	testkit.Must(t, err)
	if _, err := io.ReadAll(resp.Body); err != nil || resp.StatusCode != want {
		t.Errorf("got %d, %v, want %d", resp.StatusCode, err, want)
	}
}

func TestOnlyTheSizeOfHeadersIsLimited(t *testing.T) {
	_, addr := serve(t)
	headers := strings.Repeat("X: y\r\n", 2*http.DefaultMaxHeaderValueCount)
	wantRawStatus(t, sendRaw(t, addr, "GET /livez HTTP/1.1\r\nHost: localhost\r\n"+headers+"\r\n"), http.StatusOK)
}

// blockedAcquires is an authority whose acquires last until they are cancelled.
type blockedAcquires struct {
	*fake
	began chan context.Context
}

func (a blockedAcquires) Acquire(ctx context.Context, _ lease.AcquireRequest) (lease.Lease, error) {
	a.began <- ctx
	<-ctx.Done()
	return lease.Lease{}, ctx.Err()
}

// Otherwise a client that has left would be granted a lease. net/http watches a connection only after the end of a body.
func TestWaitIsCancelledWhenItsConnectionCloses(t *testing.T) {
	const body = `{"holder":"h","wait_ms":60000}`
	sized := fmt.Sprintf("Content-Length: %d\r\n\r\n%s", len(body), body)
	for name, rest := range map[string]string{
		"sized":    sized,
		"expected": "Expect: 100-continue\r\n" + sized,
		"chunked":  fmt.Sprintf("Transfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n0\r\n\r\n", len(body), body),
	} {
		t.Run(name, func(t *testing.T) {
			authority := blockedAcquires{&fake{}, make(chan context.Context)}
			addr := listen(t, NewServer(Config{Authority: authority, Cluster: cluster}))
			conn := sendRaw(t, addr, "POST /v1/leases/a HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n"+rest)
			ctx := <-authority.began
			conn.Close()
			testkit.Until(t, "the wait to be cancelled", func() bool { return ctx.Err() != nil })
		})
	}
}

// net/http drains a body that a handler has left unread. The limit on connections must see that as a stall.
func TestRefusedRequestWithAStalledBodyMakesRoom(t *testing.T) {
	for _, framing := range []string{"Content-Length: 100\r\n\r\n{", "Transfer-Encoding: chunked\r\n\r\n1\r\n{\r\n"} {
		s := NewServer(Config{Authority: &fake{}, Cluster: cluster, MaxConnections: 1})
		s.http.ReadTimeout = time.Hour
		addr := listen(t, s)
		sendRaw(t, addr, "POST /v1/unknown HTTP/1.1\r\nHost: localhost\r\n"+framing)
		wantRawStatus(t, sendRaw(t, addr, "GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n"), http.StatusOK)
	}
}
