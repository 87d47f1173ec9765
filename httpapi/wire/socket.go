package wire

import (
	"bytes"
	"net/http"
	"slices"
	"strconv"
	"strings"
)

// A socket is a WebSocket that carries a client's short writes, one at a time, at a fraction of net/http's cost.
// Each message is a request or a response of the HTTP API: a fixed number of lines, and then the body. This framing is
// private to Highwater's clients. A change to it needs a new SocketProtocol.
const (
	// SocketPath is where a client opens a WebSocket. The client sends HEAD first, because a proxy that refuses an
	// upgrade may also close the connection. If the node's response to HEAD names SocketProtocol, the node would accept
	// the WebSocket, and it also supports the close code SocketToHTTP.
	SocketPath = "/v1/socket"
	// SocketProtocol is the WebSocket's subprotocol.
	SocketProtocol = "highwater.1"
	// SocketEnds is the handshake header with which a node detects a proxy. It has the client's address and the node's
	// address, both as the client sees them, separated by a space.
	SocketEnds = "Highwater-Connection"
	// MaxSocketRequest is the size limit of a request's message, in bytes.
	MaxSocketRequest = 16 << 10
	// SocketUnread is the close code by which a node promises to execute no request that it has not responded to.
	SocketUnread = 4000
	// SocketToHTTP is the close code by which a client ends an idle socket, but keeps its connection. Once the node has
	// echoed it, both sides speak HTTP again.
	SocketToHTTP = 4001
)

// SocketRequest is an HTTP request that is sent as one WebSocket message. An empty header field means that the request
// lacks that header.
type SocketRequest struct {
	Method string
	Target string // the escaped path and the query

	Authorization, IdempotencyKey string

	Body []byte // JSON
}

// Fits reports whether a socket can carry r: it is small, and is an application's write, whose response is not a stream.
func (r SocketRequest) Fits() bool {
	const lines = 4
	size := len(r.Method) + len(r.Target) + len(r.Authorization) + len(r.IdempotencyKey) + lines + len(r.Body)
	kind, versioned := strings.CutPrefix(r.Target, "/v1/")
	kind, _, _ = strings.Cut(kind, "/")
	return versioned && size <= MaxSocketRequest &&
		(r.Method == http.MethodPost || r.Method == http.MethodPut || r.Method == http.MethodDelete) &&
		(kind == "leases" || kind == "sequences" || kind == "sessions" || kind == "batch") &&
		isHeaderText(r.Target) && isHeaderText(r.Authorization) && isHeaderText(r.IdempotencyKey)
}

// isHeaderText reports whether HTTP would deliver s unchanged as a header's value.
func isHeaderText(s string) bool {
	for i := range len(s) {
		if s[i] < ' ' || s[i] == 0x7f {
			return false
		}
	}
	return s == "" || s[0] != ' ' && s[len(s)-1] != ' '
}

// Append appends r to b as a WebSocket message. [SocketRequest.Fits] must be true for r.
func (r SocketRequest) Append(b []byte) []byte {
	for _, line := range [...]string{r.Method, r.Target, r.Authorization, r.IdempotencyKey} {
		b = append(append(b, line...), '\n')
	}
	return append(b, r.Body...)
}

// ReadSocketRequest parses a WebSocket message, and reports whether it is a request that a socket may carry; see
// [SocketRequest.Fits]. The result's Body shares its memory with message.
func ReadSocketRequest(message []byte) (r SocketRequest, ok bool) {
	lines := [...]*string{&r.Method, &r.Target, &r.Authorization, &r.IdempotencyKey}
	head, body, ok := cutLines(message, len(lines))
	text := string(head)
	for _, line := range lines {
		*line, text, _ = strings.Cut(text, "\n")
	}
	r.Body = body
	return r, ok && r.Fits()
}

// cutLines cuts a message after its first n lines.
func cutLines(message []byte, n int) (head, rest []byte, ok bool) {
	rest = message
	for range n {
		if _, rest, ok = bytes.Cut(rest, []byte{'\n'}); !ok {
			return nil, nil, false
		}
	}
	return message[:len(message)-len(rest)], rest, true
}

// SocketHeaders are the headers that follow the status in a response's message: those that clients read.
var SocketHeaders = [...]string{"Content-Type", "Highwater-Node", "Highwater-Leader", "Highwater-Cluster", "Retry-After"}

// AppendSocketResponse appends what precedes the body in a response's message.
func AppendSocketResponse(b []byte, status int, h http.Header) []byte {
	b = append(strconv.AppendInt(b, int64(status), 10), '\n')
	for _, name := range SocketHeaders {
		if values := h[name]; len(values) > 0 {
			b = append(b, values[0]...)
		}
		b = append(b, '\n')
	}
	return b
}

// SocketResponses parses the responses on one socket. Their headers seldom change, so it keeps the last response's
// headers.
type SocketResponses struct {
	lines  []byte
	header http.Header
}

// Read parses a message, and reports whether it is a response. The caller must not modify header. body is part of message.
func (s *SocketResponses) Read(message []byte) (status int, header http.Header, body []byte, ok bool) {
	first, rest, _ := bytes.Cut(message, []byte{'\n'})
	status, err := strconv.Atoi(string(first))
	lines, body, ok := cutLines(rest, len(SocketHeaders))
	if err != nil || !ok {
		return 0, nil, nil, false
	}
	if !bytes.Equal(lines, s.lines) {
		s.lines, s.header = slices.Clone(lines), http.Header{}
		for i, value := range strings.Split(string(lines), "\n") {
			if value != "" {
				s.header[SocketHeaders[i]] = []string{value}
			}
		}
	}
	return status, s.header, body, true
}
