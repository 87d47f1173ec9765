package fencehttp

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/internal/proxyuser"
	"github.com/highwater/highwater/lease"
)

// A program whose HTTP proxy is http://fence:TOKEN@HOST:PORT sends the token as a password in credentialsHeader. The
// user name in that URL can also carry the name of the token's lease.
const credentialsHeader = "Proxy-Authorization"

// proxyCredentials returns a request's credentials, if they are meant for this proxy.
func proxyCredentials(r *http.Request) (user, password string, found bool) {
	for _, value := range r.Header.Values(credentialsHeader) {
		// Copy the value to Authorization, the only header that BasicAuth parses.
		basic := http.Request{Header: http.Header{"Authorization": {value}}}
		if user, password, _ := basic.BasicAuth(); user == proxyuser.Plain || strings.HasPrefix(user, proxyuser.Prefix) {
			return user, password, true
		}
	}
	return "", "", false
}

// checkNamedLease rejects a request if the user name in its proxy credentials names a lease other than t.Resource, the
// lease that the request needs.
func checkNamedLease(r *http.Request, t fence.Token) error {
	user, _, _ := proxyCredentials(r)
	held, named, err := proxyuser.Resource(user)
	if !named {
		return nil
	}
	if err != nil || lease.CheckName(credentialsHeader, held) != nil {
		return lease.BadRequest(credentialsHeader, "the user must be %s, or %s and the lease's name in base64url without padding",
			proxyuser.Plain, proxyuser.Prefix)
	}
	// The token belongs to another lease. Use the code stale-token, because all released clients stop working when they
	// get that code.
	if held != t.Resource {
		return &lease.Error{Code: lease.CodeStaleToken,
			Detail: fmt.Sprintf("this request needs the lease %s, but token %d is for %s", t.Resource, t.Number, held)}
	}
	return nil
}

// adoptCredentials copies the token from a request's credentials, if it has any, to TokenHeader.
func adoptCredentials(r *http.Request) error {
	_, password, found := proxyCredentials(r)
	if !found {
		return nil
	}
	if _, err := singleHeader(r.Header, credentialsHeader); err != nil {
		return err
	}
	// Replace the parser's error, which would quote the value. That value may be a real password.
	if _, err := lease.ParseToken(credentialsHeader, password); err != nil {
		return lease.BadRequest(credentialsHeader, "the password of the user %s must be the lease's token: "+
			"an integer from 1 to %d, without leading zeros", proxyuser.Plain, lease.MaxToken)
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
