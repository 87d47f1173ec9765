package fencehttp

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"net/url"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/writer"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// Transport is an http.RoundTripper that adds the token from a request's context (fence.WithToken), if there is one.
// If the context has tokens for several resources, select one with [SetResource].
//
// A guard's rejections become errors:
//
//   - 412 stale-token and 409 token-conflict are fence.ErrFenced, as *fence.StaleTokenError or *fence.ConflictError.
//     The context from fence.WithToken is cancelled: stop working.
//   - 428 or 407 token-required is fence.ErrNoToken.
//   - 503 draining is fence.ErrBusy. Nothing was written. Retry with the same token, after the RetryAfter of the
//     wrapped *lease.Error.
//
// Every other response is returned unchanged, including the service's own with these statuses. Nothing is retried.
type Transport struct {
	// Base sends the requests. The default is http.DefaultTransport.
	Base http.RoundTripper
}

// SetResource names the resource that a request writes to. [Transport] sends its token, and the guard compares the
// name.
func SetResource(h http.Header, resource string) { h.Set(ResourceHeader, url.PathEscape(resource)) }

// RoundTrip implements http.RoundTripper.
func (t *Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	token, err := selectToken(r)
	if err != nil {
		if r.Body != nil {
			r.Body.Close() // a RoundTripper must close the body
		}
		return nil, err
	}
	if token.Number != 0 {
		r = r.Clone(r.Context())
		setToken(r.Header, token)
	}
	resp, err := cmp.Or(t.Base, http.DefaultTransport).RoundTrip(r)
	if err != nil {
		return nil, err
	}
	if err := rejection(resp, token); err != nil {
		return nil, fence.Check(r.Context(), err)
	}
	return resp, nil
}

func setToken(h http.Header, token fence.Token) {
	h.Set(TokenHeader, lease.Token(token.Number).String())
	SetResource(h, token.Resource)
	h.Del(HolderHeader)
	if token.Holder != "" {
		h.Set(HolderHeader, token.Holder)
	}
}

// selectToken returns the token to send with a request, which is zero if the context has none.
func selectToken(r *http.Request) (fence.Token, error) {
	tokens := fence.Tokens(r.Context())
	switch name, err := namedResource(r.Header); {
	case err != nil, name == "" && len(tokens) == 0:
		return fence.Token{}, err
	case name != "":
		return writer.TokenFor(r.Context(), name)
	case len(tokens) > 1:
		return fence.Token{}, fmt.Errorf("the context carries tokens of %d resources; call SetResource", len(tokens))
	}
	return tokens[0], nil
}

// maxProblem is how many bytes of an error response are read to parse it as an RFC 9457 problem.
const maxProblem = 64 << 10

// rejection returns the error for a guard's rejection of token. For any other response it returns nil, and the body
// remains readable.
func rejection(resp *http.Response, token fence.Token) error {
	switch resp.StatusCode {
	case http.StatusPreconditionFailed, http.StatusConflict, http.StatusPreconditionRequired,
		http.StatusProxyAuthRequired, http.StatusServiceUnavailable:
	default:
		return nil
	}
	apiErr, body := readProblem(resp)
	var err error
	switch {
	case apiErr == nil:
		return nil
	case apiErr.Code == lease.CodeStaleToken:
		err = &fence.StaleTokenError{Resource: token.Resource, Token: token.Number,
			HighWater: int64(apiErr.HighWater), Cause: apiErr}
		// Without a mark in the response, the token was rejected for not holding the lease. Include the proxy's
		// explanation, which the StaleTokenError lacks.
		if apiErr.HighWater == 0 {
			err = fmt.Errorf("%s: %w", apiErr.Detail, err)
		}
	case apiErr.Code == lease.CodeTokenConflict:
		err = &fence.ConflictError{Resource: token.Resource, Token: token.Number, Cause: apiErr}
	case apiErr.Code == lease.CodeTokenRequired:
		err = fmt.Errorf("%w: %w", fence.ErrNoToken, apiErr)
	case apiErr.Code == lease.CodeDraining:
		err = fmt.Errorf("%w: %w", fence.ErrBusy, apiErr)
	default:
		return nil
	}
	body.Close()
	return err
}

// readProblem returns the error in a response whose body is an RFC 9457 problem, or nil for any other response. It also
// returns the original body, for closing. resp.Body can still be read from the start.
func readProblem(resp *http.Response) (*lease.Error, io.Closer) {
	body := resp.Body
	if kind, _, _ := mime.ParseMediaType(resp.Header.Get("Content-Type")); kind != wire.ProblemType {
		return nil, body
	}
	text, err := peek(resp)
	var p wire.Problem
	if err != nil || json.Unmarshal(text, &p) != nil {
		return nil, body
	}
	p.Status = resp.StatusCode // the HTTP status overrides the status in the body
	return p.ToError(), body
}

// peek returns the start of an error's body, which can still be read in full.
func peek(resp *http.Response) ([]byte, error) {
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxProblem))
	resp.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader(text), resp.Body), resp.Body}
	return text, err
}

// Seal presents the tokens of ctx to the proxy at a URL, which rejects older tokens from then on. It returns when the
// older requests in flight have finished. Call it after acquiring a lease and before reading the resource. The errors
// are those of [Transport], or fence.ErrNoToken if ctx has no token. A proxy that is at one of its limits, or cannot
// reach its authority, also returns fence.ErrBusy. A nil client means http.DefaultClient.
//
// If ctx has only one token, and no rule of the proxy produces its resource, the seal would protect nothing. It then fails
// with a *lease.Error of the code no-rule. Among several tokens, some may be for other guards.
//
// With [Middleware] there is no proxy: the handler calls fence.Seal instead.
func Seal(ctx context.Context, client *http.Client, proxy string) error {
	return writer.EachToken(ctx, func(t fence.Token) error { return seal(ctx, client, proxy, t) })
}

// Guard returns the proxy at a URL as a [fence.Sealer], which calls [Seal].
func Guard(client *http.Client, proxy string) fence.Sealer {
	return fence.SealFunc(func(ctx context.Context) error { return Seal(ctx, client, proxy) })
}

func seal(ctx context.Context, client *http.Client, proxy string, token fence.Token) error {
	r, err := adminRequest(ctx, http.MethodPost, proxy, sealPath, nil)
	if err != nil {
		return err
	}
	setToken(r.Header, token)
	if len(fence.Tokens(ctx)) == 1 {
		r.Header.Set(soleHeader, "true")
	}
	resp, err := cmp.Or(client, http.DefaultClient).Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if err := rejection(resp, token); err != nil {
		return err
	}
	err = expectStatus(resp, http.StatusNoContent)
	switch {
	case errors.Is(err, &lease.Error{Code: lease.CodeTooBusy}), errors.Is(err, lease.ErrNoLeader):
		return unavailableError{err}
	case errors.Is(err, &lease.Error{Code: lease.CodeNoRule}):
		return hint.With(err, "correct the lease's name; highwater fence status TARGET lists the rules")
	case resp.StatusCode < http.StatusInternalServerError && !errors.Is(err, errForbidden):
		return hint.With(err, "use the address of highwater fence proxy; if the service has the middleware, "+
			"seal its database")
	}
	return err
}

// unavailableError wraps the error of a proxy that is overloaded or cannot reach the cluster. It matches fence.ErrBusy,
// because a retry can succeed. It omits the text of ErrBusy, which would wrongly blame an older write.
type unavailableError struct{ error }

func (e unavailableError) Unwrap() []error { return []error{fence.ErrBusy, e.error} }

// expectStatus returns an error unless the response has the given status.
func expectStatus(resp *http.Response, status int) error {
	if resp.StatusCode == status {
		return nil
	}
	if apiErr, _ := readProblem(resp); apiErr != nil {
		return apiErr
	}
	if resp.StatusCode >= http.StatusInternalServerError {
		return errors.New("no response from a Highwater proxy: a server at its address responded " + resp.Status)
	}
	return errors.New("not a Highwater proxy: it responded " + resp.Status)
}
