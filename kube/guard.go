package kube

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/fence"
	authenticationv1 "k8s.io/api/authentication/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
)

// sealTimeout limits [guard.verify] and [guard.raise], each of which waits for the API server's cache.
const sealTimeout = 10 * time.Second

const accountPrefix = "system:serviceaccount:"

// guard talks to one Kubernetes cluster's API server. It also verifies and seals the admission policies that guard.yaml
// has installed there, unless the user has chosen Unguarded.
type guard struct {
	name   string
	config *rest.Config
	client func() (*http.Client, error)
	sealed atomic.Pointer[claim] // the latest token, with its user, to which this guard's mark for all objects was raised
}

func newGuard(name string, config *rest.Config) *guard {
	connect := func() (*http.Client, error) { return rest.HTTPClientFor(config) }
	return &guard{name: name, config: config, client: sync.OnceValues(connect)}
}

// url returns the address of a path on the API server.
func (g *guard) url(path ...string) string {
	server, _, err := rest.DefaultServerUrlFor(g.config)
	if err != nil {
		return g.config.Host // the request will report the error
	}
	return server.JoinPath(path...).String()
}

func (g *guard) sharedMark(c claim) string {
	namespace, _, _ := strings.Cut(strings.TrimPrefix(c.user, accountPrefix), ":")
	return g.url("api/v1/namespaces", namespace, "serviceaccounts", "highwater-"+g.name)
}

// ping fails if the API server does not respond, rejects the credentials or has lost etcd. Unlike a write, /livez needs
// no role, passes no webhook and is not throttled. Unlike /readyz, it succeeds while a server drains.
func (g *guard) ping(ctx context.Context) error {
	_, err := g.call(ctx, http.MethodGet, g.url("livez"), "", nil, nil)
	if r, ok := errors.AsType[*refusal](err); ok && r.response.StatusCode < 500 && !apierrors.IsUnauthorized(err) {
		return nil // the server is reachable, although it or its proxy may hide /livez
	}
	return err
}

// sealShared verifies the guard, and raises its shared mark, which applies to all objects, to token. It does nothing if
// it has already done so for this token. It returns the user and token that the writes of the leading controller must
// present.
func (g *guard) sealShared(ctx context.Context, token fence.Token) (claim, error) {
	if c := g.sealed.Load(); c != nil && c.token == token {
		return *c, nil
	}
	c, err := g.verify(ctx, token)
	if err != nil {
		return c, err
	}
	return c, g.raise(ctx, c)
}

// verify fails unless every admission policy of the guard works, so that no controller becomes the leader while the
// guard would admit an older token. It tests each policy with a dry-run write, and so changes nothing. The write goes
// to the service account that stores the guard's mark for all objects.
func (g *guard) verify(ctx context.Context, token fence.Token) (c claim, err error) {
	ctx, cancel := context.WithTimeout(ctx, sealTimeout)
	defer cancel()
	defer func() { err = g.explain(err, c) }()
	c.token = token
	if c.user, err = g.whoAmI(ctx); err != nil {
		return c, err
	}
	dryRun := g.sharedMark(c) + "?dryRun=All"
	if _, err := g.sealObject(ctx, dryRun, "", c); err != nil {
		return c, err
	}
	d, err := g.call(ctx, http.MethodPatch, dryRun, `{"metadata":{"labels":{"highwater/probe":""}}}`, &c, nil)
	switch {
	case d.kind == stale:
		return c, d.staleError(token)
	case err == nil:
		return c, fmt.Errorf("the policy highwater.%s.object is not in effect; apply guard.yaml again", g.name)
	case d.kind != restricted:
		return c, err
	}
	// Test the policy that checks the mark for all objects. It must reject the token -1, even if there is no mark yet.
	return c, g.awaitFenced(ctx, c, -1)
}

// raise sets the guard's mark for all objects to c's token, and returns when the API server's cache has the new mark.
func (g *guard) raise(ctx context.Context, c claim) error {
	ctx, cancel := context.WithTimeout(ctx, sealTimeout)
	defer cancel()
	_, err := g.sealObject(ctx, g.sharedMark(c), "", c)
	if err == nil {
		err = g.awaitFenced(ctx, c, c.token.Number-1)
	}
	if err == nil {
		g.sealed.Store(&c)
	}
	return g.explain(err, c)
}

// explain adds the API server's address and the likely repair to an error from checking or raising the guard's mark for
// all objects. It does not wrap a Forbidden or NotFound error, which a caller would mistake for the status of its own
// object.
func (g *guard) explain(err error, c claim) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, fence.ErrFenced):
	case parseDenial([]byte(err.Error()), c.token.Number).kind == restricted:
		err = fmt.Errorf("%v; another policy or webhook changes that account: exempt it, or patch it once as an administrator", err)
	case apierrors.IsForbidden(err), apierrors.IsNotFound(err):
		err = fmt.Errorf("%v; check that guard.yaml is applied for %s, and that no other policy refuses this", err, c.user)
	}
	return fmt.Errorf("guard %s at %s: %w", g.name, g.config.Host, err)
}

func (g *guard) whoAmI(ctx context.Context) (string, error) {
	var review authenticationv1.SelfSubjectReview
	const body = `{"apiVersion":"authentication.k8s.io/v1","kind":"SelfSubjectReview"}`
	_, err := g.call(ctx, http.MethodPost, g.url("apis/authentication.k8s.io/v1/selfsubjectreviews"), body, nil, &review)
	user := review.Status.UserInfo.Username
	if err == nil && !strings.HasPrefix(user, accountPrefix) {
		// A fenced write carries its token in impersonation headers, so the controller impersonates its own user.
		// Impersonation keeps the groups only of a service account, so any other user could lose permissions.
		err = fmt.Errorf("the controller must run as a service account, or Unguarded, not as %q", user)
	}
	return user, err
}

// awaitFenced waits until the guard rejects token, which is older than the token of c. It repeats a dry-run write until
// the policy that checks the mark for all objects denies the write. It fails if ctx ends first, or if the token of c is
// itself stale.
func (g *guard) awaitFenced(ctx context.Context, c claim, token int64) error {
	older := c
	older.token.Number = token
	for pause := time.Millisecond; ; pause = min(2*pause, 250*time.Millisecond) {
		d, err := g.call(ctx, http.MethodPatch, g.sharedMark(c)+"?dryRun=All", "{}", &older, nil)
		switch {
		case d.highWater > c.token.Number:
			return d.staleError(c.token)
		case d.kind == stale, d.kind == tokenless:
			return nil
		case ctx.Err() != nil:
			return fmt.Errorf("the policy highwater.%s.shared is not in effect; apply guard.yaml again: %w", g.name, ctx.Err())
		case err != nil && !apierrors.IsTooManyRequests(err):
			return err
		}
		time.Sleep(pause)
	}
}

// sealObject sets the mark of the object at url to c's token, and returns the object's new resource version. It sends
// an empty patch, because the guard's mutating admission policy writes the mark. If required is set, the object must
// have that resource version, or the call fails with a conflict.
func (g *guard) sealObject(ctx context.Context, url, required string, c claim) (version string, err error) {
	patch := "{}"
	if required != "" {
		patch = fmt.Sprintf(`{"metadata":{"resourceVersion":%q}}`, required)
	}
	var object metav1.PartialObjectMetadata
	d, err := g.call(ctx, http.MethodPatch, url, patch, &c, &object)
	switch {
	case d.kind == stale:
		return "", d.staleError(c.token)
	case err != nil:
		return "", err
	case object.Annotations["highwater/"+g.name] != strconv.FormatInt(c.token.Number, 10):
		return "", fmt.Errorf("the policy highwater.%s.stamp did not mark %s/%s; check the guard's resources and namespaces",
			g.name, object.Namespace, object.Name)
	}
	return object.ResourceVersion, nil
}

// call sends a JSON body to the API server, presenting c's token unless c is nil. It decodes the response into result
// unless that is nil. If one of the guard's policies denies the request, d describes the denial, and err is set too.
func (g *guard) call(ctx context.Context, method, url, body string, c *claim, result any) (d denial, err error) {
	client, err := g.client()
	if err != nil {
		return d, err
	}
	request, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return d, err
	}
	request.Header.Set("Accept", "application/json")
	request.Header.Set("Content-Type", "application/json")
	if c != nil {
		request.Header.Set("Content-Type", "application/merge-patch+json")
		c.present(request.Header)
	}
	response, err := client.Do(request)
	if err != nil {
		return d, err
	}
	data, err := peek(response)
	if err != nil || response.StatusCode < 300 && result == nil {
		return d, err
	}
	if response.StatusCode < 300 {
		return d, json.Unmarshal(data, result)
	}
	if c != nil && response.StatusCode == http.StatusForbidden {
		d = parseDenial(data, c.token.Number)
	}
	var status metav1.Status
	if json.Unmarshal(data, &status) != nil || status.Kind != "Status" {
		status = metav1.Status{
			Code: int32(response.StatusCode), Message: fmt.Sprintf("%s %s: %s", method, request.URL.Path, response.Status),
		}
	}
	return d, &refusal{&apierrors.StatusError{ErrStatus: status}, response}
}

// refusal is the error of a call that got a response.
type refusal struct {
	error
	response *http.Response // its body is readable
}

func (r *refusal) Unwrap() error { return r.error }
