package fencehttp

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/highwater/highwater/lease"
)

// A program whose HTTP proxy is http://fence:TOKEN@HOST:PORT sends the token as a password in credentialsHeader.
const (
	credentialsHeader = "Proxy-Authorization"
	credentialsUser   = "fence"
)

// proxyPassword returns the password of credentialsUser, if a request has such credentials.
func proxyPassword(r *http.Request) (password string, found bool) {
	for _, value := range r.Header.Values(credentialsHeader) {
		basic := http.Request{Header: http.Header{"Authorization": {value}}} // net/http parses only this header
		if user, password, _ := basic.BasicAuth(); user == credentialsUser {
			return password, true
		}
	}
	return "", false
}

// adoptCredentials copies the token from a request's credentials, if it has any, to TokenHeader.
func adoptCredentials(r *http.Request) error {
	password, found := proxyPassword(r)
	if !found {
		return nil
	}
	if _, err := singleHeader(r.Header, credentialsHeader); err != nil {
		return err
	}
	if _, err := lease.ParseToken(credentialsHeader, password); err != nil { // never quote what may be a real password
		return lease.BadRequest(credentialsHeader, "the password of the user %s must be the lease's token: "+
			"an integer from 1 to %d, without leading zeros", credentialsUser, lease.MaxToken)
	}
	header, err := singleHeader(r.Header, TokenHeader)
	if err != nil {
		return err
	}
	if len(r.Header.Values(TokenHeader)) > 0 && header != password {
		return lease.BadRequest(TokenHeader, "differs from the token in %s; send only one of them", credentialsHeader)
	}
	r.Header.Set(TokenHeader, password)
	return nil
}

// isForAnotherHost reports whether a program that uses p as its HTTP proxy meant a request for some other server.
// Clients without the credentials address the proxy itself, under any name.
func (p *Proxy) isForAnotherHost(r *http.Request) bool {
	_, found := proxyPassword(r)
	return found && address(&url.URL{Host: r.Host}) != address(p.target)
}

// checkDestination rejects tunnels, and requests for another host. That includes the admin API, or this proxy would
// confirm a seal that was meant for another one.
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

// signedHost returns the Host for the service: the spelling that a program with credentials has used, and may have
// signed, or "" for that of the target. Signers omit the default port.
func signedHost(r *http.Request) string {
	if _, found := proxyPassword(r); !found {
		return ""
	}
	return strings.TrimSuffix(r.Host, ":80")
}
