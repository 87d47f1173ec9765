package rules

import (
	"net/http"
	"slices"
	"strings"
)

// OwnsSubtree reports whether a request with the token of resource, or without a token if resource is empty, may delete
// all paths below the escaped path. A DELETE rule must match them all, and no write to any of them may need another
// resource.
func (all Rules) OwnsSubtree(resource, path string) bool {
	segments, err := decodePath(strings.TrimSuffix(path, "/")+"/", checkLiteral)
	if err != nil {
		return false
	}
	prefix, deletable := segments[:len(segments)-1], false
	for _, r := range all {
		values, some, every := r.matchBelow(prefix)
		if !some || r.methods != nil && !slices.ContainsFunc(r.methods, func(method string) bool { return !IsRead(method) }) {
			continue
		}
		varies := slices.ContainsFunc(r.resource, func(e element) bool { return e.variable && values[e.text] == "" })
		if !r.Exempt() && (varies || r.expand(values) != resource) {
			return false
		}
		if every && r.methods == nil { // this rule matches all writes below path, so later rules never apply
			return true
		}
		deletable = deletable || every && r.hasMethod(http.MethodDelete)
	}
	return deletable
}

// matchBelow reports whether the rule's path matches some, or every one, of the paths that continue a prefix. values has
// the variables that the prefix determines.
func (r *Rule) matchBelow(prefix []string) (values map[string]string, some, every bool) {
	values = map[string]string{}
	for i, e := range r.path {
		switch {
		case e.rest:
			return values, true, true
		case i == len(prefix):
			return values, true, false
		case e.variable:
			values[e.text] = prefix[i]
		case e.text != prefix[i]:
			return nil, false, false
		}
	}
	return nil, false, false
}
