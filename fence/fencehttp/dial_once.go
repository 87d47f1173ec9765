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
//   - Nothing was sent.
//   - With HTTP/2, the service has refused the stream with GOAWAY or REFUSED_STREAM, as nginx does during a reload.
//     That guarantees that it has not run the request (RFC 9113, section 8.7).
//   - With HTTP/1.1, a reused connection has broken, and the request looks idempotent.
//
// Only in the first two cases is a resend safe. Package httptrace does not show why an HTTP/2 request is resent, and a
// user's Config.Transport may resend for other reasons than net/http. So onceTransport lets only the proxy's own
// transport resend an HTTP/2 request that was already sent.
type onceTransport struct {
	http.RoundTripper
	// onlyRefusals means that the wrapped transport is the proxy's own. That transport resends an HTTP/2 request only
	// if the service has refused it without running it, so such a resend is safe.
	onlyRefusals bool
}

func (t onceTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	x := exchangeOf(r.Context())
	if r.Body != nil || rules.IsRead(r.Method) && !x.isGuarded() {
		return t.RoundTripper.RoundTrip(r)
	}
	// Do not defer cancel, because the response is read after RoundTrip returns. The parent context ends after that.
	ctx, cancel := context.WithCancelCause(r.Context())
	var sentHTTP1, sentHTTP2 atomic.Bool
	idempotent := looksIdempotent(r)
	resp, err := t.RoundTripper.RoundTrip(r.WithContext(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		WroteHeaderField: func(name string, _ []string) {
			switch {
			case name == ":authority":
				sentHTTP2.Store(true)
			case name == "Host" && idempotent:
				sentHTTP1.Store(true)
			}
		},
		GotConn: func(info httptrace.GotConnInfo) {
			if t.onlyRefusals && sentHTTP2.Swap(false) {
				x.connections.Add(-1)
			}
			if !sentHTTP1.Load() && !sentHTTP2.Load() {
				return
			}
			cancel(errNotResent)
			// With HTTP/1.1, also close the connection to stop the resend. That transport writes a request before it
			// checks whether the context is cancelled.
			if !isHTTP2(info.Conn) {
				info.Conn.Close()
			}
		},
	})))
	if err != nil && context.Cause(ctx) == errNotResent {
		err = errNotResent
	}
	return resp, err
}

// looksIdempotent reports whether net/http takes r for idempotent, by the rules in the documentation of http.Transport.
func looksIdempotent(r *http.Request) bool {
	return rules.IsRead(r.Method) || r.Header["Idempotency-Key"] != nil || r.Header["X-Idempotency-Key"] != nil
}

func isHTTP2(conn net.Conn) bool {
	secure, ok := conn.(*tls.Conn)
	return ok && secure.ConnectionState().NegotiatedProtocol == "h2"
}
