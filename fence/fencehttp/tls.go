package fencehttp

import (
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"

	"github.com/highwater/highwater/httpapi/wire"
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
	return tlsConn{tls.Server(conn, l.proxy.tls), l.proxy.rejections}, nil
}

type tlsConn struct {
	*tls.Conn
	rejections *rejectionLog
}

// Read rejects plain HTTP, whose connection would otherwise close without an explanation.
func (c tlsConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	plain, ok := errors.AsType[tls.RecordHeaderError](err)
	if !ok || plain.Conn == nil || plain.RecordHeader[0] < 'A' || plain.RecordHeader[0] > 'Z' {
		return n, err
	}
	defer plain.Conn.Close() // so that a further Read does not respond again
	e := &lease.Error{Code: lease.CodeBadRequest, Detail: "the proxy's URL must begin with https://"}
	problem := wire.FromError(e)
	body := problem.Append(nil)
	response := http.Response{
		StatusCode: problem.Status, ProtoMajor: 1, Header: http.Header{"Content-Type": {wire.ProblemType}},
		ContentLength: int64(len(body)), Body: io.NopCloser(bytes.NewReader(body)),
	}
	if response.Write(plain.Conn) == nil {
		c.rejections.add(e, "client", c.RemoteAddr().String())
	}
	return n, err
}
