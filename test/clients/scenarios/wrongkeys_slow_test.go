//go:build slow

package scenarios

import (
	"net/http/httputil"
	"net/url"
	"testing"
	"time"
)

func TestWaitStaysAtTheOnlyEndpointThatAcceptsTheKey(t *testing.T) {
	t.Parallel()
	c, issuer := startWithIssuer(t)
	outdated := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(&url.URL{Scheme: "http", Host: c.Addr(0)})
		r.Out.Header.Set("Authorization", "Bearer unknown")
	}}
	waiters := c.enqueue("contested", job{},
		endpoints(serve(t, outdated), serve(t, outdated), c.Endpoint(0)), "HIGHWATER_API_KEY="+issuer.Token("worker", nil))
	c.outlast(11 * time.Second) // longer than a call continues after 401s
	c.handOver("contested", waiters)
}
