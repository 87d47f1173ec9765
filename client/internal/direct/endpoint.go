// Package direct sends small HTTP/1.1 requests on the calling goroutine.
//
// net/http's transport runs two goroutines for each connection, and waking them costs more than the rest of a small
// request. This package keeps net/http's parser, and leaves proxies, traces and uploads to its transport.
package direct

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strings"
	"sync"
)

// ErrNotSent matches an error that occurred before any part of the request was sent.
var ErrNotSent = errors.New("request not sent")

type notSent struct{ error }

func (e notSent) Unwrap() []error { return []error{e.error, ErrNotSent} }

// Endpoint is a base URL and the idle connections to it. It is safe for concurrent use.
type Endpoint struct {
	base     *url.URL
	prefix   string // the base's escaped path
	settings *http.Transport
	usable   func() bool
	idle     pool
}

// New returns an Endpoint that connects as settings would. It uses Proxy, DialContext, TLSClientConfig,
// TLSHandshakeTimeout, MaxIdleConnsPerHost and IdleConnTimeout, of which only TLSClientConfig may be zero.
func New(base *url.URL, settings *http.Transport) *Endpoint {
	return &Endpoint{
		base: base, prefix: base.EscapedPath(), settings: settings,
		idle: pool{limit: settings.MaxIdleConnsPerHost, timeout: settings.IdleConnTimeout},
		usable: sync.OnceValue(func() bool {
			proxy, err := settings.Proxy(&http.Request{URL: base})
			// net/http rewrites international names and IPv6 zones.
			return canPeek && proxy == nil && err == nil && isPlain(base.Host) && !strings.Contains(base.Host, "%")
		}),
	}
}

// Accepts reports whether r may be passed to Do.
func (e *Endpoint) Accepts(ctx context.Context, r *Request) bool {
	return e.usable() && r.isSimple() && httptrace.ContextClientTrace(ctx) == nil
}

// Do sends r and returns the response, whose body the caller must close. ctx governs both. Do follows no redirects,
// and resends only a GET.
func (e *Endpoint) Do(ctx context.Context, r *Request) (_ *http.Response, err error) {
	for {
		c := e.idle.take()
		reused := c != nil
		if !reused {
			if c, err = e.connect(ctx); err != nil {
				return nil, e.describe(r, notSent{err})
			}
		}
		c.out = r.appendTo(c.out[:0], e.base.Host, e.prefix)
		resp, err := c.exchange(ctx)
		if err == nil {
			return resp, nil
		}
		// The server may have closed an idle connection just as the request was sent.
		if !reused || r.Method != http.MethodGet || ctx.Err() != nil {
			return nil, e.describe(r, err)
		}
	}
}

// CloseIdleConnections closes the idle connections, and until the next request those that become idle.
func (e *Endpoint) CloseIdleConnections() { e.idle.drain() }

// describe words an error as http.Client does.
func (e *Endpoint) describe(r *Request, err error) error {
	return &url.Error{Op: r.Method[:1] + strings.ToLower(r.Method[1:]), URL: e.base.String() + r.Path, Err: err}
}

// connect opens a connection. If ctx ends first, the connection is left for a later request: otherwise, callers
// whose deadlines are shorter than the handshake would never get one.
func (e *Endpoint) connect(ctx context.Context) (*conn, error) {
	type result struct {
		conn *conn
		err  error
	}
	done := make(chan result)
	go func() {
		c, err := e.dial(context.WithoutCancel(ctx))
		select {
		case done <- result{c, err}:
		case <-ctx.Done():
			if err == nil {
				e.idle.put(c)
			}
		}
	}()
	select {
	case got := <-done:
		return got.conn, got.err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

func (e *Endpoint) dial(ctx context.Context) (*conn, error) {
	addr := net.JoinHostPort(e.base.Hostname(), cmp.Or(e.base.Port(), defaultPorts[e.base.Scheme]))
	socket, err := e.settings.DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	if e.base.Scheme == "http" {
		return newConn(&e.idle, socket, socket), nil
	}
	config := cmp.Or(e.settings.TLSClientConfig, new(tls.Config)).Clone()
	config.ServerName = cmp.Or(config.ServerName, e.base.Hostname())
	config.NextProtos = nil // a configuration that is shared with another client may offer HTTP/2
	ctx, cancel := context.WithTimeout(ctx, e.settings.TLSHandshakeTimeout)
	defer cancel()
	secured := tls.Client(socket, config)
	if err := secured.HandshakeContext(ctx); err != nil {
		socket.Close()
		if ctx.Err() != nil {
			err = errors.New("TLS handshake timeout")
		}
		return nil, err
	}
	return newConn(&e.idle, socket, secured), nil
}

var defaultPorts = map[string]string{"http": "80", "https": "443"}
