package fencehttp

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"net/http/httptrace"
	"sync/atomic"

	"github.com/highwater/highwater/fence/fencehttp/internal/rules"
)

var errNotResent = errors.New("the service closed the connection or reset the stream, and the proxy sends no write twice")

// onceTransport keeps net/http from resending a write that the service may have run. net/http resends only a request
// without a body, in these cases:
//
//   - With HTTP/2, the service has refused the stream, or reset it with PROTOCOL_ERROR. It may have run the request in the
//     second case, and a trace does not tell them apart.
//   - With HTTP/1.1, a reused connection has broken, and the request looks idempotent.
//   - Nothing was sent. Only this attempt may be repeated.
type onceTransport struct{ http.RoundTripper }

func (t onceTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Body != nil || rules.IsRead(r.Method) && !exchangeOf(r.Context()).isGuarded() {
		return t.RoundTripper.RoundTrip(r)
	}
	ctx, cancel := context.WithCancelCause(r.Context()) // which ends with the exchange
	var mayHaveRun atomic.Bool
	idempotent := looksIdempotent(r)
	resp, err := t.RoundTripper.RoundTrip(r.WithContext(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		WroteHeaderField: func(name string, _ []string) {
			if name == ":authority" || name == "Host" && idempotent { // the first is HTTP/2's
				mayHaveRun.Store(true)
			}
		},
		GotConn: func(info httptrace.GotConnInfo) {
			if !mayHaveRun.Load() {
				return
			}
			cancel(errNotResent)
			if !isHTTP2(info.Conn) { // HTTP/1.1 writes a request before it checks the context
				info.Conn.Close()
			}
		},
	})))
	if err != nil && context.Cause(ctx) == errNotResent {
		err = errNotResent
	}
	return resp, err
}

// looksIdempotent follows the documentation of http.Transport.
func looksIdempotent(r *http.Request) bool {
	return rules.IsRead(r.Method) || r.Header["Idempotency-Key"] != nil || r.Header["X-Idempotency-Key"] != nil
}

func isHTTP2(conn net.Conn) bool {
	secure, ok := conn.(*tls.Conn)
	return ok && secure.ConnectionState().NegotiatedProtocol == "h2"
}
