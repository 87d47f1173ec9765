package rules

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/highwater/highwater/lease"
)

// Result is the rules' decision about a request that may be forwarded. It is zero for an unmatched read.
type Result struct {
	Resource string // the lease whose token the request needs, or empty
	Exempt   bool   // whether the matching rule exempts the request from needing a token
}

// IsRead reports whether a method is safe (RFC 9110, section 9.2.1). TRACE is safe too, but has no use behind a guard.
func IsRead(method string) bool {
	return method == http.MethodGet || method == http.MethodHead || method == http.MethodOptions
}

// Match applies the rules to a request. An error means that the request must be rejected.
func (all Rules) Match(r *http.Request) (Result, error) {
	return all.match(r, r.URL.EscapedPath(), checkPortable)
}

// MatchLiteral is Match for a service that decodes a path once, and takes it literally.
func (all Rules) MatchLiteral(r *http.Request) (Result, error) {
	path := r.URL.EscapedPath()
	result, err := all.match(r, path, checkLiteral)
	if err != nil || !strings.Contains(path, "+") {
		return result, err
	}
	// Even object stores disagree on whether + means a space, so both readings must match the same resource.
	if other, err := all.match(r, strings.ReplaceAll(path, "+", "%20"), checkLiteral); err != nil || other != result {
		return Result{}, lease.BadRequest("path", "%v", errPlus)
	}
	return result, nil
}

func (all Rules) match(r *http.Request, path string, check segmentCheck) (Result, error) {
	if r.URL.Opaque != "" || !strings.HasPrefix(path, "/") || r.Method == http.MethodConnect ||
		r.Method == http.MethodTrace {
		return Result{}, noRule("CONNECT, TRACE and requests without a path are not allowed")
	}
	guarded := !IsRead(r.Method) || slices.ContainsFunc(all, func(x Rule) bool { return x.guards(r.Method) })
	segments, err := decodePath(path, check)
	if err != nil {
		if guarded {
			return Result{}, lease.BadRequest("path", "%v", err)
		}
		return Result{}, nil
	}
	for _, x := range all {
		if !x.hasMethod(r.Method) {
			continue
		}
		values, ok := x.match(segments, func(a, b string) bool { return a == b })
		switch {
		case !ok:
			continue
		case x.resource == nil:
			return Result{Exempt: true}, nil
		}
		name := x.expand(values)
		return Result{Resource: name}, lease.CheckName("path", name)
	}
	if !IsRead(r.Method) {
		return Result{}, noRule("no rule matches %s on this path", r.Method)
	}
	// An unmatched read passes, unless a service that ignores case or a trailing slash would route it to a guarded
	// handler.
	near := segments
	if n := len(near) - 1; near[n] == "" {
		near = near[:n]
	}
	for _, x := range all {
		if n := len(x.path) - 1; x.path[n] == (element{}) {
			x.path = x.path[:n]
		}
		if _, ok := x.match(near, strings.EqualFold); ok && x.guards(r.Method) {
			return Result{}, noRule("the path differs from a %s rule only in case or a trailing slash", r.Method)
		}
	}
	return Result{}, nil
}

// match compares a path with the rule's and returns the variables.
func (r *Rule) match(segments []string, equal func(a, b string) bool) (map[string]string, bool) {
	values := map[string]string{}
	for i, e := range r.path {
		switch {
		case i >= len(segments):
			return nil, false
		case e.rest:
			values[e.text] = strings.Join(segments[i:], "/")
			return values, true
		case e.variable && segments[i] != "":
			values[e.text] = segments[i]
		case e.variable || !equal(e.text, segments[i]):
			return nil, false
		}
	}
	return values, len(r.path) == len(segments)
}

func noRule(format string, args ...any) error {
	return &lease.Error{Code: lease.CodeNoRule, Detail: fmt.Sprintf(format, args...)}
}
