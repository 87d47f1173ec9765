package kube

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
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

// sealTimeout limits the seal of a cluster, which includes the wait for the API server's cache.
const sealTimeout = 10 * time.Second

// guard talks to the installation of guard.yaml in one Kubernetes cluster.
type guard struct {
	name   string
	config *rest.Config
	client func() (*http.Client, error)
	sealed atomic.Pointer[claim] // the latest token that the shared mark is known to enforce
}

func newGuard(name string, config *rest.Config) *guard {
	connect := func() (*http.Client, error) { return rest.HTTPClientFor(config) }
	return &guard{name: name, config: config, client: sync.OnceValues(connect)}
}

// sealShared raises the shared mark to token, once, and returns the controller's user name. It fails unless every part
// of the guard works, so that nobody leads behind a guard that would admit an older token.
func (g *guard) sealShared(ctx context.Context, token fence.Token) (user string, err error) {
	if c := g.sealed.Load(); c != nil && c.token == token {
		return c.user, nil
	}
	defer func() {
		if err != nil {
			err = fmt.Errorf("guard %s at %s: %w", g.name, g.config.Host, err)
		}
	}()
	ctx, cancel := context.WithTimeout(ctx, sealTimeout)
	defer cancel()
	server, _, err := rest.DefaultServerUrlFor(g.config)
	if err != nil {
		return "", err
	}
	user, namespace, err := g.whoAmI(ctx, server.JoinPath("apis/authentication.k8s.io/v1/selfsubjectreviews").String())
	if err != nil {
		return "", err
	}
	c := claim{user: user, token: token}
	mark := server.JoinPath("api/v1/namespaces", namespace, "serviceaccounts", "highwater-"+g.name).String()
	if _, err := g.sealObject(ctx, mark, "", c); err != nil {
		if _, fenced := err.(*fence.StaleTokenError); !fenced && (apierrors.IsForbidden(err) || apierrors.IsNotFound(err)) {
			// Not wrapped: a caller would take it for the status of its own object.
			return "", fmt.Errorf("%v; check that guard.yaml is applied for %s", err, user)
		}
		return "", err
	}
	if err := g.verify(ctx, mark+"?dryRun=All", c); err != nil {
		return "", err
	}
	g.sealed.Store(&c)
	return user, nil
}

func (g *guard) whoAmI(ctx context.Context, url string) (user, namespace string, err error) {
	var review authenticationv1.SelfSubjectReview
	const body = `{"apiVersion":"authentication.k8s.io/v1","kind":"SelfSubjectReview"}`
	if _, err := g.call(ctx, http.MethodPost, url, body, nil, &review); err != nil {
		return "", "", err
	}
	user = review.Status.UserInfo.Username
	account, ok := strings.CutPrefix(user, "system:serviceaccount:")
	if !ok {
		// Any other user would lose its groups by impersonating itself.
		return "", "", fmt.Errorf("the controller must run as a service account, or Unguarded, not as %q", user)
	}
	namespace, _, _ = strings.Cut(account, ":")
	return user, namespace, nil
}

// verify provokes a denial from each validating policy, with dry runs on the shared mark. It returns when the API
// server's cache has that mark.
func (g *guard) verify(ctx context.Context, dryRun string, c claim) error {
	d, err := g.call(ctx, http.MethodPatch, dryRun, `{"metadata":{"labels":{"highwater/probe":""}}}`, &c, nil)
	switch {
	case d.kind == stale:
		return d.staleError(c.token)
	case err == nil:
		return fmt.Errorf("the policy highwater.%s.object is not in effect; apply guard.yaml again", g.name)
	case d.kind != restricted:
		return err
	}
	older := c
	older.token.Number--
	for pause := time.Millisecond; ; pause = min(2*pause, 250*time.Millisecond) {
		d, err := g.call(ctx, http.MethodPatch, dryRun, "{}", &older, nil)
		switch {
		case d.highWater > c.token.Number:
			return d.staleError(c.token)
		case d.kind == stale, d.kind == tokenless:
			return nil
		case ctx.Err() != nil:
			return fmt.Errorf("the policy highwater.%s.shared is not in effect; apply guard.yaml again: %w", g.name, ctx.Err())
		case err != nil:
			return err
		}
		time.Sleep(pause)
	}
}

// sealObject makes the token the mark of the object at url, and returns the object's resource version. The patch is
// empty, because the mutating policy sets the mark. If required is set, any other resource version is a conflict.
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

// call sends JSON, and decodes the response into result unless that is nil. A denial is also an error.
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
	defer response.Body.Close()
	data, err := io.ReadAll(response.Body)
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
		return d, fmt.Errorf("%s %s: %s", method, request.URL.Path, response.Status)
	}
	return d, &apierrors.StatusError{ErrStatus: status}
}
