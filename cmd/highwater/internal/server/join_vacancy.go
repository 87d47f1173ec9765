package server

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"strings"
	"sync/atomic"
	"syscall"
)

// A --join URL is vacant if no server is behind it, as before the first start of a cluster. Any other failure, such
// as a 401, a TLS error or a server that does not respond, can hide a running cluster.

type vacancyKey struct{}

// watchVacancy returns a context for a request through newSurveyClient. The request sets the returned flag if its URL
// is vacant, which means that no server is behind it.
func watchVacancy(ctx context.Context) (context.Context, *atomic.Bool) {
	vacant := new(atomic.Bool)
	return context.WithValue(ctx, vacancyKey{}, vacant), vacant
}

// newSurveyClient returns the HTTP client for --join URLs. It keeps no connections, so that a load balancer can
// choose another node each time.
func newSurveyClient(config *tls.Config) *http.Client {
	return &http.Client{
		Transport: vacancyTransport{&http.Transport{
			Proxy:             http.ProxyFromEnvironment,
			DialContext:       (&net.Dialer{Timeout: surveyDialTimeout}).DialContext,
			TLSClientConfig:   config,
			DisableKeepAlives: true,
		}},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// vacancyTransport detects that no server is behind a URL, and then sets the flag that watchVacancy has put in the
// request's context. This needs a transport, because the Highwater client returns the same error for every failed
// connection.
type vacancyTransport struct{ next http.RoundTripper }

func (t vacancyTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	var secured atomic.Bool
	ctx := httptrace.WithClientTrace(req.Context(), &httptrace.ClientTrace{
		TLSHandshakeDone: func(_ tls.ConnectionState, err error) { secured.Store(err == nil) },
	})
	resp, err := t.next.RoundTrip(req.WithContext(ctx))
	if vacant, ok := ctx.Value(vacancyKey{}).(*atomic.Bool); ok {
		// If the connection is closed after a TLS handshake, a server exists, so the URL is not vacant. That is how a
		// TLS 1.3 server rejects this node's client certificate.
		vacant.Store(err == nil && hasNoBackend(resp) || err != nil && !secured.Load() && reachedNoServer(err))
	}
	return resp, err
}

// hasNoBackend reports whether resp is from an HTTP load balancer that has no node to forward to.
func hasNoBackend(resp *http.Response) bool {
	return (resp.StatusCode == http.StatusBadGateway || resp.StatusCode == http.StatusServiceUnavailable) &&
		!strings.HasPrefix(resp.Header.Get("Content-Type"), "application/problem+json")
}

// reachedNoServer reports whether the connection could not be made, or was closed without a response. A TCP load
// balancer without a node does the latter.
func reachedNoServer(err error) bool {
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "dial" {
		return true
	}
	return errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) ||
		strings.HasSuffix(err.Error(), "server closed idle connection") // net/http does not export this error
}
