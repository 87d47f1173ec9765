package fencehttp

import (
	"errors"
	"net/http"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencehttp/internal/rules"
	"github.com/highwater/highwater/lease"
)

// Middleware passes each request's token to next in the request's context. The database checks it when next writes
// with fence.InTx or its equivalent for another store. Middleware itself compares and stores nothing.
//
// resource returns the name of the lease that guards a request, or "" if there is none. Reads (GET, HEAD and OPTIONS)
// need no token. Middleware responds with
//
//   - 403 to a write without a resource, and 428 to one without a token;
//   - 400 to a token that is malformed, repeated or sent for another resource, and to an HTTP/1.0 POST, PUT or PATCH
//     without Content-Length, whose body would be lost.
//
// next should report the database's rejections with [Error].
func Middleware(resource func(*http.Request) string, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		token, err := middlewareToken(w, r, resource)
		if err != nil {
			Error(w, err)
			return
		}
		if token.Number != 0 {
			r = r.WithContext(fence.WithToken(r.Context(), token))
		}
		next.ServeHTTP(w, r)
	})
}

// middlewareToken returns a request's token, which is zero for a read that needs none.
func middlewareToken(w http.ResponseWriter, r *http.Request, resource func(*http.Request) string) (fence.Token, error) {
	if err := checkLength(w, r); err != nil {
		return fence.Token{}, err
	}
	name, read := resource(r), rules.IsRead(r.Method)
	switch err := lease.CheckName("resource", name); {
	case err != nil && read: // a read of a name that no lease can have passes without a token
		return fence.Token{}, nil
	case name == "":
		return fence.Token{}, &lease.Error{Code: lease.CodeNoRule, Detail: "this write maps to no resource"}
	case err != nil:
		return fence.Token{}, err
	}
	token, err := requestToken(r, name)
	if read && errors.Is(err, fence.ErrNoToken) {
		err = nil
	}
	return token, err
}
