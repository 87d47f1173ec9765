package client

import (
	"cmp"
	"encoding/json/v2"
	"errors"
	"fmt"
	"mime"
	"net/http"
	"slices"

	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/lease"
)

// encode marshals a request body. It fails only on bad input, such as metadata that is not JSON.
func encode(field string, value any) ([]byte, error) {
	body, err := json.Marshal(value)
	if err != nil {
		return nil, lease.BadRequest(field, "cannot be sent as JSON: %v", err)
	}
	return body, nil
}

// decoder parses a response body. It ignores unknown fields, but checks the fields that the caller relies on.
type decoder[T any] = func(body []byte) (T, error)

func decode[T any](body []byte) (T, error) {
	var value T
	err := json.Unmarshal(body, &value)
	return value, err
}

// decodeLease reads the lease on a resource. A token of zero accepts any token.
func decodeLease(resource string, token lease.Token) decoder[lease.Lease] {
	return func(body []byte) (lease.Lease, error) {
		response, err := decode[wire.Lease](body)
		if err != nil {
			return lease.Lease{}, err
		}
		return checkLease(response.ToLease(), resource, token)
	}
}

func checkLease(l lease.Lease, resource string, token lease.Token) (lease.Lease, error) {
	switch {
	case l.Resource != resource:
		return lease.Lease{}, fmt.Errorf("unexpected resource %q", l.Resource)
	case !l.Token.Valid() || (token != 0 && l.Token != token):
		return lease.Lease{}, fmt.Errorf("unexpected token %d", l.Token)
	case l.TTL <= 0 || l.Remaining < 0:
		return lease.Lease{}, fmt.Errorf("unexpected remaining time %v of %v", l.Remaining, l.TTL)
	}
	return l, nil
}

// decodeAcquired reads the response to an acquire of one resource, or of a slot of a pool.
func decodeAcquired(name string, limit int) decoder[lease.Lease] {
	return func(body []byte) (lease.Lease, error) {
		response, err := decode[wire.Lease](body)
		if err != nil {
			return lease.Lease{}, err
		}
		return checkAcquired(response.ToLease(), name, limit)
	}
}

// checkAcquired requires l to be a lease on name or, with a limit, on a slot of the pool of that name.
func checkAcquired(l lease.Lease, name string, limit int) (lease.Lease, error) {
	if limit == 0 {
		return checkLease(l, name, 0)
	}
	if pool, slot, ok := lease.SplitSlot(l.Resource); !ok || pool != name || slot >= limit {
		return lease.Lease{}, fmt.Errorf("unexpected slot %q", l.Resource)
	}
	return checkLease(l, l.Resource, 0)
}

// decodeMultiLease reads the response to an acquire of several resources, and checks that it names exactly those.
func decodeMultiLease(resources []string) decoder[lease.Lease] {
	return func(body []byte) (lease.Lease, error) {
		response, err := decode[wire.Grant](body)
		if err != nil {
			return lease.Lease{}, err
		}
		l := response.ToLease()
		switch {
		case !slices.Equal(append([]string{l.Resource}, l.With...), resources):
			return lease.Lease{}, fmt.Errorf("unexpected resources %q and %q", l.Resource, l.With)
		case !l.Token.Valid() || l.TTL <= 0 || l.Remaining < 0:
			return lease.Lease{}, fmt.Errorf("unexpected token %d with %v of %v left", l.Token, l.Remaining, l.TTL)
		}
		return l, nil
	}
}

var errNotReleased = errors.New("the release is not confirmed")

func decodeReleased(body []byte) (struct{}, error) {
	response, err := decode[wire.Released](body)
	if err == nil && !response.Released {
		err = errNotReleased
	}
	return struct{}{}, err
}

func decodeToken(body []byte) (lease.TokenInfo, error) {
	response, err := decode[wire.Token](body)
	return response.ToToken(), err
}

// decodeRange reads the response to r.
func decodeRange(r lease.NextRequest) decoder[lease.Range] {
	return func(body []byte) (lease.Range, error) {
		response, err := decode[wire.Range](body)
		if err != nil {
			return lease.Range{}, err
		}
		return checkRange(response.ToRange(), r)
	}
}

func checkRange(got lease.Range, r lease.NextRequest) (lease.Range, error) {
	if got.Name != r.Name || !got.First.Valid() || !got.Last.Valid() ||
		int64(got.Last-got.First)+1 != int64(max(r.Count, 1)) {
		return lease.Range{}, fmt.Errorf("unexpected range %d to %d of %q", got.First, got.Last, got.Name)
	}
	return got, nil
}

func decodeSequence(body []byte) (lease.Sequence, error) {
	response, err := decode[wire.Sequence](body)
	return response.ToSequence(), err
}

func decodeSession(body []byte) (lease.Session, error) {
	response, err := decode[wire.Session](body)
	if err != nil {
		return lease.Session{}, err
	}
	return response.ToSession()
}

func decodeSessions(body []byte) (page[lease.Session], error) {
	response, err := decode[wire.Sessions](body)
	p := page[lease.Session]{next: response.Next}
	for _, s := range response.Sessions {
		one, failed := s.ToSession()
		err = cmp.Or(err, failed)
		p.items = append(p.items, one)
	}
	return p, err
}

// page is one page of a listing; next is empty on the last page.
type page[T any] struct {
	items []T
	next  string
}

func decodeLeases(body []byte) (page[lease.Lease], error) {
	response, err := decode[wire.Leases](body)
	p := page[lease.Lease]{next: response.Next}
	for _, l := range response.Leases {
		p.items = append(p.items, l.ToLease())
	}
	return p, err
}

func decodeSequences(body []byte) (page[lease.Sequence], error) {
	response, err := decode[wire.Sequences](body)
	p := page[lease.Sequence]{next: response.Next}
	for _, s := range response.Sequences {
		p.items = append(p.items, s.ToSequence())
	}
	return p, err
}

// decodeProblem reads a refusal or failure. It returns false if the response is not from a node.
func decodeProblem(resp *http.Response, body []byte) (*lease.Error, bool) {
	kind, _, _ := mime.ParseMediaType(resp.Header.Get("Content-Type"))
	problem, err := decode[wire.Problem](body)
	if err != nil || problem.Type == "" || kind != wire.ProblemType {
		return nil, false
	}
	// The HTTP status takes precedence over the status in the body.
	problem.Status = resp.StatusCode
	e := problem.ToError()
	if e.RetryAfter == 0 {
		e.RetryAfter = retryAfter(resp.Header)
	}
	return e, true
}
