package fencehttp

import (
	"context"
	"crypto/tls"
	"net"
	"sync/atomic"
	"time"
)

// responseGrace is how long the transport may take to read a response that arrived before a write failed.
const responseGrace = time.Second

// patientConn is a connection to the service on which a failed Write returns late, so that the transport can read the
// response first. A service that refuses an upload can respond and reset the connection. If the transport saw the
// failed write first, it would discard that response, and the outcome would be unknown.
type patientConn struct {
	net.Conn // not *net.TCPConn, whose ReadFrom would bypass Write
	halfCloser

	reading     context.Context // ends when no more of a response can be read
	stopReading context.CancelFunc
	hurried     atomic.Bool
}

func newPatientConn(tcp *net.TCPConn) *patientConn {
	c := &patientConn{Conn: tcp, halfCloser: tcp}
	c.reading, c.stopReading = context.WithCancel(context.Background())
	return c
}

// patientConnOf returns the patientConn below a transport's connection, or nil.
func patientConnOf(conn net.Conn) *patientConn {
	if secure, ok := conn.(*tls.Conn); ok {
		conn = secure.NetConn()
	}
	c, _ := conn.(*patientConn)
	return c
}

func (c *patientConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if err != nil {
		c.stopReading()
	}
	return n, err
}

func (c *patientConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	if err != nil && !c.hurried.Load() {
		select {
		case <-c.reading.Done():
		case <-time.After(responseGrace):
		}
	}
	return n, err
}

// SetWriteDeadline sets the deadline. While a deadline is set, a failed Write returns at once instead of waiting for
// the service's response. That keeps the closing of a TLS connection fast: crypto/tls sets a deadline before it writes
// its closing alert, and the transport may have locked its whole pool meanwhile.
func (c *patientConn) SetWriteDeadline(t time.Time) error {
	c.hurried.Store(!t.IsZero())
	return c.Conn.SetWriteDeadline(t)
}

func (c *patientConn) Close() error {
	c.stopReading()
	return c.Conn.Close()
}
