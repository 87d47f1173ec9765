package fencehttp

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/internal/overload"
	"github.com/highwater/highwater/lease"
)

// smallBody is the size in bytes up to which a guarded request's body is read before the request enters the gate.
// Larger bodies, those of unknown length, and all responses are streamed.
const smallBody = 64 << 10

// adminBodySize is reached by a request to the admin API whose body is too large.
const adminBodySize overload.Limit = "admin_body_size"

func newLimiter(memory int64, logger hclog.Logger) *overload.Limiter {
	// A forwarded request needs a second descriptor, and buffers for both connections and for copying between them.
	// It is allowed four times the memory of a connection to a node.
	connections := overload.ConnectionLimit((memory+3)/4, 2)
	return overload.New(overload.Config{Connections: connections, Memory: memory, Logger: logger})
}

func hasSmallBody(r *http.Request) bool { return r.ContentLength > 0 && r.ContentLength <= smallBody }

// reserve counts a request that may wait for the gate or the service against the limits, until release is called. The
// error is a too-busy *lease.Error.
func (p *Proxy) reserve(r *http.Request, buffersBody bool) (release func(), err error) {
	size := int64(len(r.RequestURI))
	for name, values := range r.Header {
		for _, value := range values {
			const overhead = 64                                // of a map entry and a slice
			size += int64(len(name) + len(value) + 2*overhead) // the forwarded request has a copy of the map
		}
	}
	if buffersBody && hasSmallBody(r) {
		size += r.ContentLength
	}
	var memory *overload.Reservation
	if size > overload.FreeBytes {
		if memory, err = p.limits.Reserve(r.Context(), size); err != nil {
			return nil, err
		}
	}
	if err := p.limits.Park(); err != nil {
		memory.Release()
		return nil, err
	}
	return func() {
		p.limits.Unpark()
		memory.Release()
	}, nil
}

// bufferBody reads a small body into memory. The request has not entered the gate yet, so a client that is slow or
// disconnects neither blocks a larger token nor causes a quarantine.
func (p *Proxy) bufferBody(w http.ResponseWriter, r *http.Request, token fence.Token) error {
	if r.Header.Get("Expect") != "" {
		if err := p.gates.Check(token); err != nil { // before the first read sends 100 Continue
			return err
		}
		r.Header.Del("Expect")
	}
	control := http.NewResponseController(w)
	body := make([]byte, r.ContentLength)
	_, err := io.ReadFull(&deadlineBody{r.Body, context.Background(), control, p.stall, new(bodyState)}, body)
	if evicted, ok := errors.AsType[*lease.Error](err); ok {
		return evicted
	} else if err != nil {
		panic(http.ErrAbortHandler) // the client disconnected or stalled
	}
	_ = control.SetReadDeadline(time.Time{}) // ReadFull need not have seen the EOF
	r.Body = io.NopCloser(bytes.NewReader(body))
	return nil
}
