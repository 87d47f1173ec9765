package kube

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"strings"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/fence"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/rest"
)

// maxSeals limits the seals for one request. Only a scale request needs several, when others write to its object.
const maxSeals = 5

// Wrap returns a copy of config whose clients write only while this replica leads, and with its fencing token.
// Reads, watches, and token and access reviews always pass. Unless the lock is Unguarded, config must authenticate as
// the service account that the guard names.
//
// A write fails with [ErrNotLeader] if it was not sent, and with [fence.ErrFenced] if the guard rejected it. A
// rejection ends the leadership.
//
// Call Wrap before the elector starts, once for each Kubernetes cluster. A replica is elected only after it has sealed
// the first cluster. It seals the others in the background, and at the latest before it writes to them.
func (l *Lock) Wrap(config *rest.Config) *rest.Config {
	var g *guard
	if !l.config.Unguarded {
		g = newGuard(l.config.Name, rest.CopyConfig(config))
		l.mu.Lock()
		l.guards = append(l.guards, g)
		l.mu.Unlock()
	}
	config = rest.CopyConfig(config)
	config.Wrap(func(next http.RoundTripper) http.RoundTripper { return &fencingTransport{l, g, next} })
	return config
}

type fencingTransport struct {
	lock  *Lock
	guard *guard // nil if the lock is Unguarded
	next  http.RoundTripper
}

// WrappedRoundTripper lets client-go reach the connections below.
func (t *fencingTransport) WrappedRoundTripper() http.RoundTripper { return t.next }

// reviewPath matches the POST requests that store nothing. A standby needs them to protect its metrics endpoint.
var reviewPath = regexp.MustCompile(`/apis/(authentication|authorization)\.k8s\.io/[^/]+/(namespaces/[^/]+/)?[a-z]+reviews$`)

func isRead(r *http.Request) bool {
	switch r.Method {
	case http.MethodGet, http.MethodHead, http.MethodOptions:
		return r.Header.Get("Upgrade") == "" // exec over a WebSocket is a GET
	}
	return r.Method == http.MethodPost && reviewPath.MatchString(r.URL.Path)
}

func (t *fencingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if isRead(r) {
		return t.next.RoundTrip(r)
	}
	held, err := t.lock.leadership()
	var response *http.Response
	if err == nil {
		response, err = t.write(r, held)
	}
	if err != nil && r.Body != nil {
		r.Body.Close()
	}
	if errors.Is(err, fence.ErrFenced) && held != nil {
		_ = fence.Check(held.Context(), err) // cancels the lease's context if the token is its own
	}
	return response, err
}

// write sends r with the token of held, and seals r's object first if the guard asks for that.
func (t *fencingTransport) write(r *http.Request, held *client.Held) (*http.Response, error) {
	ctx, token := r.Context(), fence.FromLease(held.Lease())
	if own, ok := t.lock.tokenOf(ctx); ok && own.Number != token.Number {
		return nil, fmt.Errorf("%w: the request belongs to the leadership of token %d", ErrNotLeader, own.Number)
	}
	if t.guard == nil {
		return t.next.RoundTrip(r)
	}
	user, err := t.guard.sealShared(ctx, token)
	if err != nil {
		return nil, err
	}
	c := claim{user: user, token: token}
	for seals := 0; ; seals++ {
		if held.Context().Err() != nil { // a seal takes time
			return nil, fmt.Errorf("%w: %w", ErrNotLeader, context.Cause(held.Context()))
		}
		attempt := r.Clone(ctx)
		c.present(attempt.Header)
		response, err := t.next.RoundTrip(attempt)
		if err != nil {
			return nil, err
		}
		d, err := readDenial(response, token)
		switch {
		case err != nil:
			return nil, err
		case d.kind == stale:
			return nil, d.staleError(token)
		case d.kind != unsealed:
			return response, nil
		case seals == maxSeals:
			return nil, apierrors.NewConflict(schema.GroupResource{Resource: "object"}, r.URL.Path,
				errors.New("it changed after each of "+strconv.Itoa(maxSeals)+" seals"))
		}
		if r, c.version, err = t.sealFor(r, d.subresource, c); err != nil {
			return nil, fmt.Errorf("cannot seal the object: %w", err)
		}
	}
}

// sealFor seals the object of r. It returns the request to send next, and the resource version that the seal left.
//
// The seal alone must not cause a conflict. So it takes over the precondition of r, which then requires the seal's
// result instead.
func (t *fencingTransport) sealFor(r *http.Request, subresource string, c claim) (*http.Request, string, error) {
	var body []byte
	if r.GetBody != nil {
		reader, err := r.GetBody()
		if err != nil {
			return nil, "", err
		}
		defer reader.Close()
		if body, err = io.ReadAll(reader); err != nil {
			return nil, "", err
		}
	}
	object := *r.URL
	object.RawPath, object.RawQuery = "", ""
	if subresource != "" {
		object.Path = strings.TrimSuffix(object.Path, "/"+subresource)
	}
	required := findPrecondition(body)
	version, err := t.guard.sealObject(r.Context(), object.String(), required.version, c)
	switch {
	case apierrors.IsNotFound(err), apierrors.IsConflict(err): // the next attempt gets the response that the caller expects
	case err != nil:
		return nil, "", err
	case required.version != "":
		body = required.replace(version)
	}
	if r.GetBody == nil {
		if r.Body != nil && r.Body != http.NoBody {
			return nil, "", errors.New("the request's body cannot be sent again; retry")
		}
		return r, version, nil
	}
	r = r.Clone(r.Context())
	r.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(body)), nil }
	r.Body, _ = r.GetBody()
	r.ContentLength = int64(len(body))
	return r, version, nil
}
