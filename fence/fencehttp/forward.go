package fencehttp

import (
	"context"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/http/httptrace"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/fence/fencehttp/internal/gate"
	"github.com/highwater/highwater/fence/fencehttp/internal/rules"
	"github.com/highwater/highwater/lease"
)

// exchange tracks one request to the service.
type exchange struct {
	// connections counts the attempts. The transport resends some requests after a connection breaks, while the
	// service may still be running the first.
	connections atomic.Int32
	failed      bool
	status      int

	// These are set only for a request that needs a token.
	aborted context.Context // see gate.Ticket
	body    bodyState       // of a streamed body
}

// bodyState records whether a client's body was read to its end, or could not be read.
type bodyState struct{ complete, failed atomic.Bool }

type exchangeKey struct{}

func (x *exchange) context(ctx context.Context) context.Context {
	ctx = context.WithValue(ctx, exchangeKey{}, x)
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn: func(httptrace.GotConnInfo) { x.connections.Add(1) },
	})
}

func exchangeOf(ctx context.Context) *exchange { return ctx.Value(exchangeKey{}).(*exchange) }

// outcomeKnown reports whether the service has certainly finished with the request.
func (x *exchange) outcomeKnown() bool {
	if x.connections.Load() == 0 {
		return true // it was never sent
	}
	return !x.failed && x.connections.Load() == 1 && !isGatewayError(x.status)
}

// isGatewayError reports whether a status may come from a load balancer or cache that stopped waiting for the service.
// Some use 503 for that, and some have their own statuses from 520 up.
func isGatewayError(status int) bool {
	return status >= http.StatusBadGateway && status <= http.StatusGatewayTimeout || status >= 520
}

// forward sends an admitted request to the service, and reports its outcome to the gate.
func (p *Proxy) forward(w http.ResponseWriter, r *http.Request, ticket gate.Ticket) {
	// A disconnect must not cancel the request, because its outcome would be unknown. The context still has to be
	// cancellable: otherwise ReverseProxy watches the client's connection itself.
	ctx, cancel := context.WithCancel(context.WithoutCancel(r.Context()))
	x, completed := &exchange{aborted: ticket.Aborted}, false
	defer func() {
		cancel()
		ticket.Finish(completed && x.outcomeKnown())
	}()
	r = r.WithContext(x.context(ctx))
	control := http.NewResponseController(w)
	streamed := r.ContentLength != 0 && !hasSmallBody(r)
	interrupted := make(chan struct{})
	stop := context.AfterFunc(ticket.Aborted, func() {
		defer close(interrupted)
		cancel()
		// Otherwise only net/http is reading, and its timeout would cancel every later request of the connection.
		if streamed && !x.body.complete.Load() {
			_ = control.SetReadDeadline(time.Now())
		}
		_ = control.SetWriteDeadline(time.Now())
	})
	defer func() {
		if !stop() { // the connection may be reused
			<-interrupted
			_ = control.SetReadDeadline(time.Time{})
			_ = control.SetWriteDeadline(time.Time{})
		}
	}()
	out := &drainingWriter{ResponseWriter: w, control: control, stall: p.stall}
	if streamed {
		r.Body = &deadlineBody{r.Body, ctx, control, p.stall, &x.body}
		// The service may respond before it has read the body. Without full duplex, net/http would then discard the
		// rest of the body, the transport would close its connection, and the outcome would be unknown. After such a
		// response net/http cannot always find the client's next request, so that connection is not reused. Neither
		// is one whose read may have been interrupted above.
		if control.EnableFullDuplex() == nil && r.ProtoMajor == 1 {
			out.mustClose = func() bool { return !x.body.complete.Load() || ticket.Aborted.Err() != nil }
		}
	}
	p.backend.ServeHTTP(out, r)
	completed = true
	_ = control.SetWriteDeadline(time.Time{})
}

// rewrite builds the request that the service receives.
func (p *Proxy) rewrite(pr *httputil.ProxyRequest) {
	in := pr.In.URL
	pr.Out.URL = &url.URL{
		Scheme: p.target.Scheme, Host: p.target.Host, Path: in.Path, RawPath: in.RawPath, RawQuery: in.RawQuery,
		ForceQuery: in.ForceQuery,
	}
	pr.Out.Host = signedHost(pr.In)
	// A service that expects no body with this method could parse it as the next request.
	switch pr.In.Method {
	case http.MethodPost, http.MethodPut, http.MethodPatch:
	default:
		pr.Out.Close = pr.In.ContentLength != 0
	}
	if len(pr.In.Trailer) > 0 {
		pr.Out.Trailer = maps.Clone(pr.In.Trailer)
		pr.Out.Body = &trailerFilter{pr.Out.Body, pr.In.Trailer, pr.Out.Trailer}
	}
	pr.Out.Header["X-Forwarded-For"] = pr.In.Header["X-Forwarded-For"]
	pr.SetXForwarded()
	if p.tls != nil && in.Scheme != "http" { // Request.TLS is nil behind the limiter
		pr.Out.Header.Set("X-Forwarded-Proto", "https")
	}
	if p.secret.name != "" {
		pr.Out.Header.Set(p.secret.name, p.secret.value)
	}
}

// modifyResponse records the service's status. It reduces URLs that point at the service to their paths, so that a
// client that follows them does not bypass the proxy.
func (p *Proxy) modifyResponse(resp *http.Response) error {
	exchangeOf(resp.Request.Context()).status = resp.StatusCode
	for _, name := range []string{"Location", "Content-Location"} {
		u, err := url.Parse(resp.Header.Get(name))
		if err == nil && address(u) == address(p.target) {
			u.Scheme, u.Host, u.User = "", "", nil
			resp.Header.Set(name, "/"+strings.TrimLeft(u.String(), "/")) // a leading // would start a host name
		}
	}
	return nil
}

// address returns a URL's host, without a default port.
func address(u *url.URL) string {
	return strings.ToLower(strings.TrimSuffix(strings.TrimSuffix(u.Host, ":80"), ":443"))
}

// backendFailed responds when the service did not.
func (p *Proxy) backendFailed(w http.ResponseWriter, r *http.Request, err error) {
	x := exchangeOf(r.Context())
	x.failed = true
	if !errors.Is(err, context.Canceled) { // cancellation is not a fault of the service
		p.logger.Warn("backend request failed", "method", r.Method, "path", r.URL.Path, "error", err)
	}
	e := &lease.Error{Code: lease.CodeBackendFailed, Applied: lease.AppliedUnknown,
		Detail: "incomplete response from the service"}
	switch {
	case x.connections.Load() == 0:
		e.Applied, e.Detail = lease.AppliedNo, "the service cannot be reached"
	case x.aborted != nil && x.aborted.Err() != nil:
		e.Detail = "the proxy aborted the request because it blocked a larger token for too long"
	case x.body.failed.Load():
		e.Detail = "the request's body was truncated, invalid or too slow"
	}
	if x.aborted == nil && rules.IsRead(r.Method) { // a read that needs a token has side effects
		e.Applied = lease.AppliedNo
	}
	Error(w, e)
}

func newTransport() *http.Transport {
	t := http.DefaultTransport.(*http.Transport).Clone()
	t.Proxy = nil               // ignore HTTP_PROXY
	t.DisableCompression = true // forward bodies unchanged
	t.MaxIdleConns, t.MaxIdleConnsPerHost = 256, 256
	// Services close idle connections after as little as 2 s (gunicorn). A request that races with the close has an
	// unknown outcome, so the proxy closes them first.
	t.IdleConnTimeout = time.Second
	return t
}

// trailerFilter is a request body that forwards only the announced trailers, which checkHeaders has seen. net/http also
// accepts unannounced ones.
type trailerFilter struct {
	io.ReadCloser
	in, out http.Header
}

func (b *trailerFilter) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if err == io.EOF {
		for name := range b.out {
			b.out[name] = b.in[name]
		}
	}
	return n, err
}

// deadlineBody is a request body whose reads fail if the client stalls.
type deadlineBody struct {
	io.ReadCloser
	ctx     context.Context // of the request to the service
	control *http.ResponseController
	stall   time.Duration
	state   *bodyState
}

func (b *deadlineBody) Read(p []byte) (int, error) {
	if b.state.complete.Load() { // the deadline may belong to the connection's next request by now
		return 0, io.EOF
	}
	if err := b.ctx.Err(); err != nil {
		return 0, err
	}
	_ = b.control.SetReadDeadline(time.Now().Add(b.stall))
	n, err := b.ReadCloser.Read(p)
	if err != nil && err != io.EOF {
		b.state.failed.Store(true)
	}
	if err != nil {
		// After the body, net/http keeps reading to detect a disconnect or the next request.
		_ = b.control.SetReadDeadline(time.Time{})
		b.state.complete.Store(err == io.EOF && !b.state.failed.Load())
	}
	return n, err
}

// drainingWriter discards the rest of a response after the client has disconnected or stalled. Only the end of the
// response shows that the service has finished.
type drainingWriter struct {
	http.ResponseWriter
	control *http.ResponseController
	stall   time.Duration
	failed  bool
	// mustClose, if set, reports whether the connection must end with the response.
	mustClose func() bool
}

// Unwrap supports http.ResponseController.
func (w *drainingWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *drainingWriter) WriteHeader(status int) {
	if status >= http.StatusOK && w.mustClose != nil && w.mustClose() {
		w.Header().Set("Connection", "close")
	}
	w.ResponseWriter.WriteHeader(status)
}

func (w *drainingWriter) Write(b []byte) (int, error) {
	if !w.failed {
		_ = w.control.SetWriteDeadline(time.Now().Add(w.stall))
		_, err := w.ResponseWriter.Write(b)
		w.failed = err != nil
	}
	return len(b), nil
}
