package kube

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"regexp"
	"strconv"

	"github.com/highwater/highwater/fence"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/transport"
)

// claim is the user and the token that a request presents to the policies in guard.yaml. Admission policies see no
// headers, and a delete has no object to annotate. So the request impersonates its own user, and carries the token in
// an extra field of that user.
type claim struct {
	user    string
	token   fence.Token
	version string // the object's resource version after the empty patch that sealed it, if there was one
}

func (c claim) present(header http.Header) {
	// Impersonate the controller's own user, unless the request already impersonates someone. Replacing that user would
	// give the request the controller's permissions.
	if header.Get(transport.ImpersonateUserHeader) == "" {
		header.Set(transport.ImpersonateUserHeader, c.user)
	}
	value := strconv.FormatInt(c.token.Number, 10)
	if c.version != "" {
		value += "/" + c.version
	}
	header.Set(transport.ImpersonateUserExtraHeaderPrefix+"highwater-token", value)
}

// The kinds of denial.
const (
	stale      = "stale"          // the mark is above the token
	tokenless  = "token required" // the request has no token, although a mark is set
	unsealed   = "unsealed"       // the request cannot raise its object's mark, so the object must be sealed first
	restricted = "restricted"     // the request would change more than the mark on the service account that stores it
)

// denial is a refusal by one of the guard's policies. The zero value means that there was none.
type denial struct {
	kind, message string
	highWater     int64
	subresource   string
}

// denialText matches the guard's denial in the body of an error response. The body has that text verbatim, whether it
// is encoded as JSON, CBOR or Protobuf.
var denialText = regexp.MustCompile(`ValidatingAdmissionPolicy '[^' ]+' with binding '[^' ]+' denied request: ` +
	`fence (stale|token required|unsealed|restricted) token=(-?\d{1,18})(?: high_water=(\d{1,18}))?(?: subresource=([\w-]*))?;`)

func parseDenial(status []byte, token int64) denial {
	m := denialText.FindSubmatch(status)
	if m == nil || string(m[2]) != strconv.FormatInt(token, 10) {
		return denial{}
	}
	highWater, _ := strconv.ParseInt(string(m[3]), 10, 64) // 0 if absent
	return denial{kind: string(m[1]), message: string(m[0]), highWater: highWater, subresource: string(m[4])}
}

// readDenial returns the guard's denial of token in a response, or the zero value if there is none. The response's body
// remains readable.
func readDenial(response *http.Response, token fence.Token) (denial, error) {
	if response.StatusCode != http.StatusForbidden {
		return denial{}, nil
	}
	status, err := peek(response)
	return parseDenial(status, token.Number), err
}

// lacksSchema reports whether a write was refused because the API server cannot yet apply mutating admission policies
// to the object's kind. That happens with a new custom resource definition, because the server looks for those only
// every 5 s.
func lacksSchema(response *http.Response) bool {
	if response.StatusCode != http.StatusServiceUnavailable {
		return false
	}
	status, _ := peek(response)
	return bytes.Contains(status, []byte("a delay between when CustomResourceDefinitions are created"))
}

// peek returns the body of a response, and leaves it readable.
func peek(response *http.Response) ([]byte, error) {
	body, err := io.ReadAll(response.Body)
	response.Body.Close()
	response.Body = io.NopCloser(bytes.NewReader(body))
	return body, err
}

// staleError returns the denial as an error that matches both fence.ErrFenced and apierrors.IsForbidden.
func (d denial) staleError(token fence.Token) error {
	return &fence.StaleTokenError{
		Resource: token.Resource, Token: token.Number, HighWater: d.highWater,
		Cause: apierrors.NewForbidden(schema.GroupResource{}, "", errors.New(d.message)),
	}
}
