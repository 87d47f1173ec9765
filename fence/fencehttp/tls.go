package fencehttp

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"

	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/tlserror"
	"github.com/highwater/highwater/lease"
)

// tlsListener serves a proxy's TLS.
type tlsListener struct {
	net.Listener
	proxy *Proxy
}

func (l tlsListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &tlsConn{Conn: tls.Server(conn, l.proxy.tls), log: l.proxy.log}, nil
}

type tlsConn struct {
	*tls.Conn
	log   *boundedLog
	first sync.Once
}

func (c *tlsConn) Read(b []byte) (int, error) {
	c.first.Do(func() { c.explain(c.Handshake()) })
	return c.Conn.Read(b) // if the handshake has failed, Read returns the same error
}

var errPlainHTTP = &lease.Error{Code: lease.CodeBadRequest, Detail: "the proxy's URL must begin with https://"}

// explain logs why a TLS handshake failed. It ignores a connection that only closes, which is a port check, and a
// timeout, which the limiter reports.
func (c *tlsConn) explain(err error) {
	network, _ := errors.AsType[*net.OpError](err)
	switch {
	case err == nil, err == io.EOF, network != nil && network.Op == "read":
	case tlserror.RespondToPlainHTTP(err, plainHTTPResponse):
		c.log.rejection(errPlainHTTP, "client", c.RemoteAddr().String())
	default:
		c.log.warn("a TLS handshake failed", "client", c.RemoteAddr().String(), "error", loggable(err.Error()))
	}
}

func plainHTTPResponse() []byte {
	body := wire.FromError(errPlainHTTP).Append(nil)
	return fmt.Appendf(nil, "HTTP/1.0 400 Bad Request\r\nContent-Type: %s\r\nContent-Length: %d\r\n\r\n%s",
		wire.ProblemType, len(body), body)
}
