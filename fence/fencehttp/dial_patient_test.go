package fencehttp

import (
	"context"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// resetConn is a connection that its peer has reset.
type resetConn struct{ net.Conn }

func (resetConn) Read([]byte) (int, error)         { return 0, syscall.ECONNRESET }
func (resetConn) Write([]byte) (int, error)        { return 0, syscall.EPIPE }
func (resetConn) Close() error                     { return nil }
func (resetConn) SetWriteDeadline(time.Time) error { return nil }

func TestFailedWriteWaitsOnlyWhileAResponseCanBeRead(t *testing.T) {
	for name, c := range map[string]struct {
		before func(*patientConn)
		want   time.Duration
	}{
		"nothing":         {func(*patientConn) {}, responseGrace},
		"a failed read":   {func(c *patientConn) { c.Read(nil) }, 0},
		"a close":         {func(c *patientConn) { time.AfterFunc(time.Millisecond, func() { c.Close() }) }, time.Millisecond},
		"a closing alert": {func(c *patientConn) { c.SetWriteDeadline(time.Now().Add(5 * time.Second)) }, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			conn := &patientConn{Conn: resetConn{}}
			conn.reading, conn.stopReading = context.WithCancel(t.Context())
			c.before(conn)
			began := time.Now()
			_, err := conn.Write(nil)
			if took := time.Since(began); err != syscall.EPIPE || took != c.want {
				t.Errorf("after %s, Write returned %v after %v, want EPIPE after %v", name, err, took, c.want)
			}
		})
	}
}
