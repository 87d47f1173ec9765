package fencehttp

import (
	"errors"
	"net/http"
	"strconv"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/lease"
)

// Error responds with the RFC 9457 problem for err. An error of package fence gets the status that fence.HTTPStatus
// returns, and a *lease.Error its own. Any other error becomes a 500 without details.
func Error(w http.ResponseWriter, err error) {
	e := problem(err)
	response := wire.FromError(e)
	// A stale-token error without a mark means that the token was rejected for not holding the lease, and not for being
	// below the mark. Give it a title that says so.
	if e.Code == lease.CodeStaleToken && e.HighWater == 0 {
		response.Title = "The token does not hold the lease"
	}
	writeProblem(w, response)
}

func writeProblem(w http.ResponseWriter, p wire.Problem) {
	h := w.Header()
	if p.RetryAfterMS > 0 {
		h.Set("Retry-After", strconv.FormatInt((p.RetryAfterMS+999)/1000, 10))
	}
	body := append(p.Append(nil), '\n')
	h.Set("Content-Type", wire.ProblemType)
	h.Set("Content-Length", strconv.Itoa(len(body)))
	h.Set("Cache-Control", "no-store")
	h.Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(p.Status)
	_, _ = w.Write(body) // fails only if the client has disconnected
}

// problem converts err to an API error.
func problem(err error) *lease.Error {
	err = fence.Translate(err)
	var apiErr *lease.Error
	var stale *fence.StaleTokenError
	var conflict *fence.ConflictError
	switch {
	case errors.As(err, &apiErr):
		return apiErr
	case errors.As(err, &stale):
		return &lease.Error{Code: lease.CodeStaleToken, Detail: stale.Error(), HighWater: lease.Token(stale.HighWater)}
	case errors.As(err, &conflict):
		return &lease.Error{Code: lease.CodeTokenConflict, Detail: conflict.Error()}
	case errors.Is(err, fence.ErrNoToken):
		return &lease.Error{Code: lease.CodeTokenRequired, Field: TokenHeader,
			Detail: "a write needs the token of the resource's lease"}
	case errors.Is(err, fence.ErrBusy):
		return &lease.Error{Code: lease.CodeDraining, Detail: "an older write is in progress; retry with the same token"}
	}
	return &lease.Error{Code: lease.CodeInternal}
}
