package kube

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/highwater/highwater/fence"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/rest"
)

// retryFor limits how long a write is repeated. A write is repeated while the guard demands that the object be sealed
// first, or while the API server cannot yet apply the guard to a new custom resource definition. The API server gives
// its own retries about as long.
const retryFor = 30 * time.Second

// Wrap returns a copy of config whose clients write only while this replica leads, and with its fencing token.
// Reads, watches, and token and access reviews always pass. Unless the lock is Unguarded, config must authenticate as
// the service account that the guard names.
//
// A write fails with [ErrNotLeader] if it was not sent, and with [fence.ErrFenced] if the guard rejected it. A
// rejection ends the leadership.
//
// Call Wrap before the elector starts, once for each Kubernetes cluster. A replica is elected only after it has sealed
// the first cluster, and leads only while it can reach that cluster. It seals the others in the background, and at the
// latest before it writes to them.
func (l *Lock) Wrap(config *rest.Config) *rest.Config {
	g := newGuard(l.config.Name, rest.CopyConfig(config))
	l.mu.Lock()
	l.guards = append(l.guards, g)
	l.mu.Unlock()
	config = rest.CopyConfig(config)
	config.Wrap(func(next http.RoundTripper) http.RoundTripper { return &fencingTransport{l, g, next} })
	return config
}

type fencingTransport struct {
	lock  *Lock
	guard *guard
	next  http.RoundTripper
}

// WrappedRoundTripper returns the underlying transport, so that client-go can reach its connections.
func (t *fencingTransport) WrappedRoundTripper() http.RoundTripper { return t.next }

// reviewPath matches token and access reviews, which are POST requests that store nothing. A replica that does not lead
// still needs them, to authenticate and authorize requests to its metrics endpoint.
var reviewPath = regexp.MustCompile(`/apis/(authentication|authorization)\.k8s\.io/[^/]+/(namespaces/[^/]+/)?[a-z]+reviews$`)

func isRead(r *http.Request) bool {
	switch r.Method {
	case http.MethodGet, http.MethodHead, http.MethodOptions:
		// A request to upgrade the connection is no read, because exec over a WebSocket is sent as a GET.
		return r.Header.Get("Upgrade") == ""
	}
	return r.Method == http.MethodPost && reviewPath.MatchString(r.URL.Path)
}

func (t *fencingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if isRead(r) {
		return t.next.RoundTrip(r)
	}
	term, err := t.lock.leadership()
	var response *http.Response
	if err == nil {
		response, err = t.write(r, term)
	}
	if err != nil && r.Body != nil {
		r.Body.Close()
	}
	if errors.Is(err, fence.ErrFenced) {
		// If the rejected token is that of this leadership, fence.Check cancels term.ctx, which ends the leadership.
		_ = fence.Check(term.ctx, err)
	}
	if seal, ok := errors.AsType[*refusal](err); ok && isTemporary(seal.response) {
		// A request that seals has failed temporarily. Return its response as if it were the write's, so that client-go
		// retries the write or reports the failure.
		return seal.response, nil
	}
	return response, err
}

func isTemporary(response *http.Response) bool {
	return response.StatusCode == http.StatusTooManyRequests || response.StatusCode >= 500
}

// write sends r with the token of the current leadership. If the guard denies r because r cannot raise its object's
// mark, write seals the object and sends r again. A request to the scale subresource can need several seals, if others
// write to the object in between.
func (t *fencingTransport) write(r *http.Request, term *term) (*http.Response, error) {
	ctx, token := r.Context(), fence.FromLease(term.Lease)
	if own, ok := t.lock.tokenOf(ctx); ok && own.Number != token.Number {
		return nil, fmt.Errorf("%w: the request belongs to the leadership of token %d", ErrNotLeader, own.Number)
	}
	if t.lock.config.Unguarded {
		return t.next.RoundTrip(r)
	}
	c, err := t.guard.sealShared(ctx, token)
	if err != nil {
		return nil, err
	}
	for began, retries := time.Now(), 0; ; retries++ {
		// Check before each attempt that this replica still leads, because a seal between attempts takes time.
		if err := term.err(); err != nil {
			return nil, err
		}
		attempt := r.Clone(ctx)
		c.present(attempt.Header)
		response, err := t.next.RoundTrip(attempt)
		if err != nil {
			return nil, err
		}
		d, err := readDenial(response, token)
		seconds, noRetryAfter := strconv.Atoi(response.Header.Get("Retry-After"))
		pause, late := time.Duration(retries)*2*time.Millisecond, time.Since(began) > retryFor
		switch {
		case err != nil:
			return nil, err
		case d.kind == stale:
			return nil, d.staleError(token)
		case d.kind == unsealed && late:
			return nil, apierrors.NewConflict(schema.GroupResource{Resource: "object"}, r.URL.Path,
				fmt.Errorf("it did not stay sealed in %v of attempts; others may be writing to it", retryFor))
		case late:
			return response, nil
		case d.kind == unsealed, lacksSchema(response):
		case c.version != "" && isTemporary(response) && noRetryAfter == nil:
			// The server asks for a retry. Retry here instead of in client-go, which would send the original body. That
			// body requires the resource version from before the seal, and would cause a conflict.
			pause += time.Duration(seconds) * time.Second
		default:
			return response, nil
		}
		response.Body.Close()
		if !sleep(ctx, pause) {
			return nil, ctx.Err()
		}
		body, unrepeatable := bodyOf(r)
		if d.kind == unsealed {
			if body, c.version, err = t.sealFor(r, body, d.subresource, c); err != nil {
				return nil, fmt.Errorf("cannot seal the object: %w", err)
			}
		}
		// The body cannot be sent again, so fail. This comes after the seal, so that the caller's own retry finds the
		// object sealed.
		if unrepeatable != nil {
			return nil, unrepeatable
		}
		if len(body) > 0 {
			r = r.Clone(ctx)
			r.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(body)), nil }
			r.Body, _ = r.GetBody()
			r.ContentLength = int64(len(body))
		}
	}
}

// bodyOf returns the body of a request that has been sent.
func bodyOf(r *http.Request) ([]byte, error) {
	if r.Body == nil || r.Body == http.NoBody {
		return nil, nil
	}
	if r.GetBody == nil {
		return nil, errors.New("the request's body cannot be sent again; retry")
	}
	reader, err := r.GetBody()
	if err != nil {
		return nil, err
	}
	defer reader.Close()
	return io.ReadAll(reader)
}

// sealFor raises the mark of r's object with an empty patch. It returns the body to send next, and the object's
// resource version after that seal.
//
// The seal changes the object's resource version, which must not make the caller's write fail with a conflict. So if r
// has a resource version as its precondition, the seal uses that precondition, and the returned body has the version
// after the seal in its place.
func (t *fencingTransport) sealFor(r *http.Request, body []byte, subresource string, c claim) ([]byte, string, error) {
	object := *r.URL
	object.RawPath, object.RawQuery = "", ""
	if subresource != "" {
		object.Path = strings.TrimSuffix(object.Path, "/"+subresource)
	}
	required := findPrecondition(body)
	version, err := t.guard.sealObject(r.Context(), object.String(), required.version, c)
	seal, refused := errors.AsType[*refusal](err)
	switch {
	// The object is missing or has changed. Send the write again, so that the caller gets the write's own NotFound or
	// Conflict.
	case apierrors.IsNotFound(err), apierrors.IsConflict(err):
	// The seal has failed, because the API server cannot yet apply its policies to this new kind of object. Send the
	// write again: it will be denied, which leads to another attempt to seal.
	case refused && lacksSchema(seal.response):
	case err != nil:
		return nil, "", err
	case required.version != "":
		body = required.replace(version)
	}
	return body, version, nil
}
