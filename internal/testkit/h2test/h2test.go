// Package h2test lets a handler end its HTTP/2 stream with frames that net/http never sends for it.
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

// Track prepares a server so that its handlers can call this package's other functions. Call it before the server
// starts.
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
		conn, stream := latest(r)
		conn.send(rstStream, stream, protocolError)
	}
	panic(http.ErrAbortHandler)
}

// Refuse ends the latest request of an HTTP/2 connection, and its handler, with REFUSED_STREAM.
func Refuse(r *http.Request) {
	conn, stream := latest(r)
	conn.send(rstStream, stream, refusedStream)
	panic(http.ErrAbortHandler)
}

// GoAway refuses the latest request of an HTTP/2 connection, and ends its handler. It sends a graceful GOAWAY that
// names the previous request as the last one that the server has processed.
func GoAway(r *http.Request) {
	conn, stream := latest(r)
	conn.send(goAway, 0, max(stream, 2)-2, noError)
	panic(http.ErrAbortHandler)
}

// These are the frame types and error codes of RFC 9113.
const (
	rstStream, goAway                     = 3, 7
	noError, protocolError, refusedStream = 0, 1, 7
)

func latest(r *http.Request) (conn *connection, stream uint32) {
	conn = r.Context().Value(connectionKey{}).(*connection)
	return conn, 2*conn.requests.Load() - 1
}

func (c *connection) send(kind byte, stream uint32, payload ...uint32) {
	frame := binary.BigEndian.AppendUint32([]byte{0, 0, byte(4 * len(payload)), kind, 0}, stream)
	for _, word := range payload {
		frame = binary.BigEndian.AppendUint32(frame, word)
	}
	_, _ = c.Write(frame) // if the write fails, the connection is broken, which also ends the request
}
