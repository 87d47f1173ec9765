package fencehttp

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/highwater/highwater/lease"
)

// isProxied reports whether a request comes from a program that uses p as its HTTP proxy, as its proxy credentials
// show. With Config.S3, an absolute URL in the request line shows it too, because some S3 tools send credentials only
// after a 407 response.
func (p *Proxy) isProxied(r *http.Request) bool {
	_, _, found := proxyCredentials(r)
	return found || p.s3 && r.URL.Host != ""
}

// isForAnotherHost reports whether a program that uses p as its HTTP proxy meant a request for some other server.
// Other clients address the proxy itself, under any name.
func (p *Proxy) isForAnotherHost(r *http.Request) bool {
	return p.isProxied(r) && address(&url.URL{Host: r.Host}) != address(p.target)
}

// checkDestination rejects tunnels, and requests for another host. It rejects a request for another host even if its
// path belongs to the admin API. Otherwise this proxy would confirm a seal that was meant for another proxy.
func (p *Proxy) checkDestination(r *http.Request) error {
	switch {
	case r.Method == http.MethodConnect:
		return &lease.Error{Code: lease.CodeNoRule, Detail: "CONNECT is not allowed, because the proxy cannot check " +
			"a tunnel; address the service as http://" + address(p.target)}
	case p.isForAnotherHost(r):
		return &lease.Error{Code: lease.CodeNoRule, Detail: fmt.Sprintf(
			"this proxy serves only http://%s, not %s; use that address, or add the other host to no_proxy",
			address(p.target), r.Host)}
	}
	return nil
}

// signedHost returns the Host header to send to the service, or "" to use the host of Config.Target. A program that
// uses p as its HTTP proxy may have signed its own spelling of the host, so that spelling is kept. The port 80 is
// removed, because signatures omit the default port.
func (p *Proxy) signedHost(r *http.Request) string {
	if !p.isProxied(r) {
		return ""
	}
	return strings.TrimSuffix(r.Host, ":80")
}

// address returns a URL's host, without a default port.
func address(u *url.URL) string {
	return strings.ToLower(strings.TrimSuffix(strings.TrimSuffix(u.Host, ":80"), ":443"))
}
