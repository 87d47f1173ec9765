package direct

import (
	"net/http"
	"strconv"
	"strings"
)

// maxBody is the size in bytes up to which a request fits in socket buffers. A server may refuse a larger one
// before it has been sent, which takes a concurrent reader to notice.
const maxBody = 16 << 10

// Request is a request to an Endpoint.
type Request struct {
	Method string
	Path   string // escaped, with its query
	Header []Field
	Body   []byte
}

// Field is a line of a header.
type Field struct{ Name, Value string }

// isSimple reports whether r is small, and none of its text can be taken for HTTP's syntax.
func (r *Request) isSimple() bool {
	for _, f := range r.Header {
		if strings.ContainsFunc(f.Value, func(c rune) bool { return c < ' ' || c == 0x7f }) {
			return false
		}
	}
	return len(r.Body) <= maxBody && isPlain(r.Path)
}

// isPlain reports whether s consists of visible ASCII characters.
func isPlain(s string) bool {
	return !strings.ContainsFunc(s, func(c rune) bool { return c <= ' ' || c > '~' })
}

// appendTo encodes r with the same fields as net/http would.
func (r *Request) appendTo(b []byte, host, prefix string) []byte {
	b = appendAll(b, r.Method, " ", prefix, r.Path, " HTTP/1.1\r\nHost: ", host, "\r\nUser-Agent: Go-http-client/1.1\r\n")
	if len(r.Body) > 0 || r.Method == http.MethodPost || r.Method == http.MethodPut {
		b = append(strconv.AppendInt(append(b, "Content-Length: "...), int64(len(r.Body)), 10), "\r\n"...)
	}
	for _, f := range r.Header {
		b = appendAll(b, f.Name, ": ", f.Value, "\r\n")
	}
	return append(append(b, "\r\n"...), r.Body...)
}

func appendAll(b []byte, parts ...string) []byte {
	for _, s := range parts {
		b = append(b, s...)
	}
	return b
}
