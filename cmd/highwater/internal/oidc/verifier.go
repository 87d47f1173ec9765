// Package oidc verifies the tokens of OpenID Connect issuers, and keeps their signing keys.
//
// Parsing and cryptography are go-jose's. The keys are managed here, because an issuer's outage must not affect
// clients: the key set of go-oidc fetches for every unknown key ID, never refreshes otherwise, and cannot be saved.
package oidc

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"github.com/hashicorp/go-hclog"

	"github.com/highwater/highwater/httpapi/auth"
	"github.com/highwater/highwater/lease"
)

const (
	// maxToken limits a token, in bytes.
	maxToken = 16 << 10
	// clockSkew is how far a node's clock may lag behind an issuer's, so that a token that was just issued is accepted.
	// Expiry gets no such allowance, because clients replace their tokens long before they expire.
	clockSkew = time.Minute
)

// algorithms are the accepted signature algorithms. They exclude HMAC, whose key would have to be a secret.
var algorithms = []jose.SignatureAlgorithm{
	jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512,
	jose.ES256, jose.ES384, jose.ES512, jose.EdDSA,
}

// Config configures a Verifier.
type Config struct {
	// Dir is the existing directory in which the issuers' keys are saved.
	Dir string
	// Fetcher downloads the issuers' signing keys.
	Fetcher *Fetcher
	// Now is the wall clock against which tokens are checked.
	Now    func() time.Time
	Logger hclog.Logger
}

// Verifier implements [auth.Verifier], and is a Prometheus collector. It is safe for concurrent use.
type Verifier struct {
	config   Config
	timing   timing
	store    *store
	verified cache
	issuers  atomic.Pointer[map[string]*issuer]

	mu         sync.Mutex // serializes SetIssuers and Close
	closed     bool
	refreshers sync.WaitGroup
}

// New returns a Verifier without issuers. It must be closed.
func New(c Config) *Verifier {
	v := &Verifier{config: c, timing: defaultTiming, store: openStore(c.Dir, c.Logger), verified: newCache()}
	v.issuers.Store(&map[string]*issuer{})
	return v
}

// SetIssuers starts refreshing the keys of new issuers, and forgets those of issuers that are no longer listed.
func (v *Verifier) SetIssuers(urls []string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.closed {
		return
	}
	v.store.retain(urls)
	old, next := *v.issuers.Load(), map[string]*issuer{}
	for _, url := range urls {
		if next[url] = old[url]; next[url] == nil {
			next[url] = v.startIssuer(url)
		}
	}
	v.issuers.Store(&next)
	for url, i := range old {
		if next[url] == nil {
			i.stop()
		}
	}
}

// Close stops fetching and saving keys. Tokens are still verified with the keys that are known.
func (v *Verifier) Close() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.closed = true
	for _, i := range *v.issuers.Load() {
		i.stop()
	}
	v.refreshers.Wait()
}

// Warnings returns a message for each issuer whose tokens the node cannot verify at all. Each message begins with "it",
// which stands for this node.
func (v *Verifier) Warnings() (warnings []string) {
	for url, i := range *v.issuers.Load() {
		i.mu.Lock()
		if i.failing && len(i.keys.Load().keys) == 0 {
			warnings = append(warnings, "it cannot fetch the signing keys of "+url+", whose tokens get no-leader")
		}
		i.mu.Unlock()
	}
	slices.Sort(warnings)
	return warnings
}

// Verify returns the claims of a valid token. The error has the code no-leader if this node cannot decide, because it
// lacks the signing key and has not been able to ask the issuer: clients then try another node.
func (v *Verifier) Verify(ctx context.Context, text string) (auth.Claims, error) {
	t := v.verified.get(text)
	if t == nil || !v.isCurrent(t) {
		var err error
		if t, err = v.verify(ctx, text); err != nil {
			return auth.Claims{}, err
		}
		v.verified.put(t, v.config.Now())
	} else if err := checkPeriod(t.claims, v.config.Now()); err != nil {
		return auth.Claims{}, err
	}
	return auth.Claims{Issuer: t.claims.Issuer, Subject: t.claims.Subject, Audience: t.claims.Audience}, nil
}

// isCurrent reports whether the keys that verified t are still those of a listed issuer.
func (v *Verifier) isCurrent(t *verifiedToken) bool {
	i := (*v.issuers.Load())[t.claims.Issuer]
	return i != nil && i.keys.Load() == t.keys
}

func (v *Verifier) verify(ctx context.Context, text string) (*verifiedToken, error) {
	token, claims, err := parseToken(text)
	if err != nil {
		return nil, err
	}
	i := (*v.issuers.Load())[claims.Issuer]
	if i == nil {
		return nil, auth.Unauthenticated("the auth file has no line for the token's issuer %.200q", claims.Issuer)
	}
	// Check the validity period before the signature. An expired token may have been signed with a key that the issuer
	// has retired, and that unknown key would cause a useless fetch.
	if err := checkPeriod(claims, v.config.Now()); err != nil {
		return nil, err
	}
	keys, id := i.keys.Load(), token.Headers[0].KeyID
	if keys.verifies(token) {
		return &verifiedToken{text, claims, keys}, nil
	}
	outdated := i.refreshNow(ctx, id)
	if newer := i.keys.Load(); newer != keys {
		if keys = newer; keys.verifies(token) {
			return &verifiedToken{text, claims, keys}, nil
		}
	}
	switch {
	case keys.has(id), outdated == nil && id == "":
		return nil, auth.Unauthenticated("the token's signature is invalid")
	case outdated == nil:
		return nil, auth.Unauthenticated(
			"the token's signature is from the key %.100q, which its issuer does not publish", id)
	}
	return nil, &lease.Error{
		Code: lease.CodeNoLeader, Applied: lease.AppliedNo, RetryAfter: time.Second,
		Detail:    fmt.Sprintf("this node lacks the token's signing key, and %v the keys of %s", outdated, i.url),
		Procedure: "retry; if this persists, the node's log has the cause",
	}
}

// parseToken decodes a token without verifying it. It drops go-jose's errors, which can quote parts of the token.
func parseToken(text string) (*jwt.JSONWebToken, jwt.Claims, error) {
	var claims jwt.Claims
	if len(text) > maxToken {
		return nil, claims, auth.Unauthenticated("the token is too large: %d bytes, and the limit is %d",
			len(text), maxToken)
	}
	token, err := jwt.ParseSigned(text, algorithms)
	unexpected, _ := errors.AsType[*jose.ErrUnexpectedSignatureAlgorithm](err)
	switch {
	case unexpected != nil && unexpected.Got == "none", err == nil && text[len(text)-1] == '.':
		err = auth.Unauthenticated("the token is unsigned")
	case unexpected != nil:
		err = auth.Unauthenticated("the token's signature algorithm must be one of %s, not %.20q",
			algorithms, unexpected.Got)
	case err != nil, token.UnsafeClaimsWithoutVerification(&claims) != nil:
		err = auth.Unauthenticated("neither a known API key nor a well-formed JWT")
	case claims.Expiry == nil:
		err = auth.Unauthenticated("the token has no expiry (exp)")
	case claims.Subject == "":
		err = auth.Unauthenticated("the token has no subject (sub)")
	}
	return token, claims, err
}

// checkPeriod fails if a token is not valid at now. Its errors name the node's time, because the node's clock may be
// wrong.
func checkPeriod(claims jwt.Claims, now time.Time) error {
	format := func(t time.Time) string { return t.UTC().Format(time.RFC3339) }
	if expiry := claims.Expiry.Time(); !now.Before(expiry) {
		return auth.Unauthenticated("the token expired at %s; this node's time is %s", format(expiry), format(now))
	}
	for _, start := range [...]*jwt.NumericDate{claims.NotBefore, claims.IssuedAt} {
		if start != nil && now.Add(clockSkew).Before(start.Time()) {
			return auth.Unauthenticated("the token is not valid before %s; this node's time is %s",
				format(start.Time()), format(now))
		}
	}
	return nil
}
