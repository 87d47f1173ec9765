package fencehttp

import (
	"io"
	"net/http"
	"sync/atomic"
)

// allowEarlyResponse lets the service respond before it has read the request's body. With HTTP/1.1, net/http would
// otherwise discard the rest of the body. It reports whether the caller must use a closingWriter.
func allowEarlyResponse(w http.ResponseWriter, r *http.Request) bool {
	return http.NewResponseController(w).EnableFullDuplex() == nil && r.ProtoMajor == 1
}

// closingWriter ends the client's connection with the response if mustClose says so. After a response that precedes the
// end of the body, net/http cannot always find the next request.
type closingWriter struct {
	http.ResponseWriter
	mustClose func() bool
}

// Unwrap supports http.ResponseController.
func (w closingWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w closingWriter) WriteHeader(status int) {
	if status >= http.StatusOK && w.mustClose() {
		w.Header().Set("Connection", "close")
	}
	w.ResponseWriter.WriteHeader(status)
}

// endingBody records whether a request body was read to its end.
type endingBody struct {
	io.ReadCloser
	ended *atomic.Bool
}

func (b *endingBody) Read(p []byte) (int, error) {
	if b.ended.Load() { // do not read again, because net/http may have closed the body by now
		return 0, io.EOF
	}
	n, err := b.ReadCloser.Read(p)
	b.ended.Store(err == io.EOF)
	return n, err
}
