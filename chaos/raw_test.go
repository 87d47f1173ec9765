package chaos

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"testing"
	"time"
)

// rawRequest is one HTTP request on its own connection. Sending and reading are separate, so a fault can come between.
type rawRequest struct {
	conn net.Conn
	req  *http.Request
}

// sendRaw writes a request without waiting for its response.
func sendRaw(t *testing.T, addr, method, path, body string) *rawRequest {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	_, err = fmt.Fprintf(conn, "%s %s HTTP/1.1\r\nHost: %s\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s",
		method, path, addr, len(body), body)
	must(t, err)
	return &rawRequest{conn: conn, req: &http.Request{Method: method}}
}

// drop closes the connection without reading the response.
func (r *rawRequest) drop(t *testing.T) {
	t.Helper()
	must(t, r.conn.Close())
}

// read waits for the response.
func (r *rawRequest) read(t *testing.T) (*http.Response, []byte) {
	t.Helper()
	must(t, r.conn.SetReadDeadline(time.Now().Add(longStop)))
	resp, err := r.response()
	must(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	must(t, err)
	return resp, body
}

// response waits for the response's headers.
func (r *rawRequest) response() (*http.Response, error) {
	return http.ReadResponse(bufio.NewReader(r.conn), r.req)
}
