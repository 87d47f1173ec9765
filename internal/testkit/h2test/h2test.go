// Package h2test lets a handler reset its HTTP/2 stream with an error code that net/http never sends for it.
package h2test

import (
	"context"
	"encoding/binary"
	"net"
	"net/http"
	"sync/atomic"
)

type connection struct {
	net.Conn
	requests atomic.Uint32
}

type connectionKey struct{}

// Track prepares a server for ResetWithProtocolError. Call it before the server starts.
func Track(s *http.Server) {
	s.ConnContext = func(ctx context.Context, conn net.Conn) context.Context {
		return context.WithValue(ctx, connectionKey{}, &connection{Conn: conn})
	}
	next := s.Handler
	s.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Context().Value(connectionKey{}).(*connection).requests.Add(1)
		next.ServeHTTP(w, r)
	})
}

// ResetWithProtocolError ends the latest request of a connection, and its handler. With HTTP/1.1, it closes the connection.
func ResetWithProtocolError(r *http.Request) {
	if r.ProtoMajor == 2 {
		const size, rstStream, protocolError = 4, 3, 1 // RFC 9113, section 6.4
		conn := r.Context().Value(connectionKey{}).(*connection)
		frame := binary.BigEndian.AppendUint32([]byte{0, 0, size, rstStream, 0}, 2*conn.requests.Load()-1)
		_, _ = conn.Write(binary.BigEndian.AppendUint32(frame, protocolError)) // a failure ends the request too
	}
	panic(http.ErrAbortHandler)
}
