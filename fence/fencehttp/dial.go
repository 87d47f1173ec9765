package fencehttp

import (
	"context"
	"net"
	"net/http"
	"time"
)

// newTransport returns the default of Config.Transport.
//
// Unless c rules it out, an HTTPS service may select HTTP/2. With HTTP/1.1, a server may discard the rest of a request
// once its handler begins to respond, and the write would succeed with part of its data.
func newTransport(c Config, secure bool) http.RoundTripper {
	t := http.DefaultTransport.(*http.Transport).Clone()
	t.Proxy = nil               // ignore HTTP_PROXY
	t.DisableCompression = true // forward bodies unchanged
	t.MaxIdleConns, t.MaxIdleConnsPerHost = 256, 256
	// Services close idle connections after as little as 2 s (gunicorn). A request that races with the close has an
	// unknown outcome, so the proxy closes them first. After a slow download it can still be too late, because the
	// service counts from its last write to the socket's buffer.
	t.IdleConnTimeout = time.Second
	if dial := t.DialContext; dial != nil {
		t.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := dial(ctx, network, addr)
			if tcp, ok := conn.(*net.TCPConn); ok {
				conn = newPatientConn(tcp)
			}
			return conn, err
		}
	}
	switch {
	case c.HTTP1 || c.S3:
		return onlyHTTP1(t)
	case secure:
		return newExclusiveTransport(t, c.MemoryLimit)
	}
	return t
}

// onlyHTTP1 returns a copy of t that does not offer HTTP/2.
func onlyHTTP1(t *http.Transport) *http.Transport {
	t = t.Clone()
	t.Protocols, t.TLSNextProto = new(http.Protocols), nil
	t.Protocols.SetHTTP1(true)
	if t.TLSClientConfig != nil { // Clone has copied the offer of HTTP/2
		t.TLSClientConfig.NextProtos = []string{"http/1.1"}
	}
	return t
}
