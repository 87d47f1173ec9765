package fencehttp

import (
	"net/http"
	"net/textproto"
	"net/url"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/lease"
)

// The headers of a guarded request.
const (
	// TokenHeader carries the lease's token, in decimal.
	TokenHeader = "Fencing-Token"
	// HolderHeader optionally carries the lease's holder. A guard then rejects the same token from another holder.
	HolderHeader = "Fencing-Holder"
	// ResourceHeader optionally carries the lease's resource, percent-encoded. The guard's own rules select the
	// resource, and it rejects a request whose header differs.
	ResourceHeader = "Fencing-Resource"
)

// requestToken parses the token that a request presents for resource. It returns fence.ErrNoToken if there is none.
func requestToken(r *http.Request, resource string) (fence.Token, error) {
	t := fence.Token{Resource: resource}
	name, err := namedResource(r.Header)
	if err != nil {
		return t, err
	}
	if name != "" && name != resource {
		return t, lease.BadRequest(ResourceHeader, "is %q, and this request writes to %q", name, resource)
	}
	if t.Holder, err = singleHeader(r.Header, HolderHeader); err != nil {
		return t, err
	}
	if t.Holder != "" {
		if err := lease.CheckHolder(HolderHeader, t.Holder); err != nil {
			return t, err
		}
	}
	if len(r.Header.Values(TokenHeader)) == 0 {
		return t, fence.ErrNoToken
	}
	text, err := singleHeader(r.Header, TokenHeader)
	if err != nil {
		return t, err
	}
	number, err := lease.ParseToken(TokenHeader, text)
	t.Number = int64(number)
	return t, err
}

// namedResource decodes ResourceHeader. It returns "" if the header is absent.
func namedResource(h http.Header) (string, error) {
	encoded, err := singleHeader(h, ResourceHeader)
	if err != nil {
		return "", err
	}
	name, err := url.PathUnescape(encoded)
	if err != nil {
		return "", lease.BadRequest(ResourceHeader, "has invalid percent-encoding")
	}
	return name, nil
}

// singleHeader returns a header that must not be repeated.
func singleHeader(h http.Header, name string) (string, error) {
	values := h.Values(name)
	if len(values) > 1 {
		return "", lease.BadRequest(name, "is given %d times", len(values))
	}
	return h.Get(name), nil
}

// checkLength rejects an HTTP/1.0 write without Content-Length (RFC 1945, section 7.2.2). That version has no chunked
// encoding, so net/http would report an empty body, and the write could erase a document.
func checkLength(w http.ResponseWriter, r *http.Request) error {
	if r.ProtoAtLeast(1, 1) || r.Header.Get("Content-Length") != "" {
		return nil
	}
	switch r.Method {
	case http.MethodPost, http.MethodPut, http.MethodPatch: // only these methods are expected to have a body
		w.Header().Set("Connection", "close") // keeps the unread body from being parsed as the next request
		return lease.BadRequest("Content-Length", "is required with HTTP/1.0")
	}
	return nil
}

// Frameworks let these headers and query parameters override a request's method or path, and WebDAV's COPY and MOVE
// write to Destination. The service would then do something other than what the guard has checked.
var (
	overrideHeaders = []string{"X-Http-Method-Override", "X-Http-Method", "X-Method-Override",
		"X-Original-Url", "X-Rewrite-Url", "Script-Name", "X-Script-Name", "Destination"}
	overrideParameters = []string{"_method", "x-http-method-override"}
)

// checkHeaders rejects headers that the service could interpret differently from the guard. The Fencing-* headers, and
// those in protected, must be spelled exactly and must not be hop-by-hop headers or trailers.
func checkHeaders(r *http.Request, protected ...string) error {
	protected = append(protected, TokenHeader, HolderHeader, ResourceHeader)
	for _, headers := range []http.Header{r.Header, r.Trailer} {
		for name := range headers {
			// CGI-style servers treat a_b and a-b as one header, and some treat all punctuation as a dash.
			dashed := textproto.CanonicalMIMEHeaderKey(strings.Map(func(c rune) rune {
				if c < '0' || c > '9' && c < 'A' || c > 'Z' && c < 'a' || c > 'z' {
					return '-'
				}
				return c
			}, name))
			if slices.Contains(overrideHeaders, dashed) {
				return lease.BadRequest(name, "must not be sent: it overrides the method or path")
			}
			if dashed != name && slices.Contains(protected, dashed) {
				return lease.BadRequest(name, "must be spelled %s", dashed)
			}
		}
	}
	for _, name := range protected {
		if httpguts.HeaderValuesContainsToken(r.Header["Connection"], name) {
			return lease.BadRequest("Connection", "must not name %s", name)
		}
		if _, sent := r.Trailer[name]; sent {
			return lease.BadRequest("Trailer", "must not name %s", name)
		}
	}
	for parameter := range strings.FieldsFuncSeq(r.URL.RawQuery, func(c rune) bool { return c == '&' || c == ';' }) {
		name, _, _ := strings.Cut(parameter, "=")
		if text, err := url.QueryUnescape(name); err == nil {
			name = text
		}
		// Compare the name as PHP would see it. PHP truncates a name at a NUL, and replaces dots and spaces with _.
		seen, _, _ := strings.Cut(strings.TrimSpace(name), "\x00")
		seen = strings.ToLower(strings.NewReplacer(".", "_", " ", "_").Replace(seen))
		if slices.Contains(overrideParameters, seen) {
			return lease.BadRequest(name, "must not be in the query: it overrides the method")
		}
	}
	return nil
}
