// Package rules maps HTTP requests to the resources that they write. fencehttp.Config.Rules documents the syntax.
package rules

import (
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/highwater/highwater/lease"
)

// Rules is an ordered list. The first rule that matches a request applies.
type Rules []Rule

// Rule is one parsed rule.
type Rule struct {
	Text     string         // the rule as it was written
	methods  []string       // nil means every method except reads
	path     []element      // one for each segment
	resource []element      // the parts of the lease name; nil for an exemption
	names    *regexp.Regexp // matches every resource name that the rule's template can produce
}

// element is one part of a rule's path or resource: literal text, or a variable. A variable matches one path segment
// or, if rest is set, all remaining segments.
type element struct {
	text           string
	variable, rest bool
}

// Parse parses a list of rules. It rejects a rule that an earlier rule shadows.
func Parse(texts []string) (Rules, error) {
	if len(texts) == 0 {
		return nil, lease.BadRequest("rule", `must be given at least once, like "PUT,DELETE /invoices/{id} => invoices/{id}"`)
	}
	var all Rules
	for _, text := range texts {
		r, err := parseRule(text)
		if err != nil {
			return nil, lease.BadRequest("rule", "%q: %v", text, err)
		}
		if i := slices.IndexFunc(all, func(earlier Rule) bool { return earlier.covers(r) }); i >= 0 {
			return nil, lease.BadRequest("rule", "%q: is shadowed by the earlier rule %q", text, all[i].Text)
		}
		all = append(all, r)
	}
	return all, nil
}

// String returns the rules, one on each line.
func (all Rules) String() string {
	var text strings.Builder
	for _, r := range all {
		text.WriteString(r.Text + "\n")
	}
	return text.String()
}

func parseRule(text string) (Rule, error) {
	r := Rule{Text: text}
	left, resource, ok := strings.Cut(text, "=>")
	if !ok {
		return r, errors.New(`must have the form "METHODS /path/{x} => resource/{x}"`)
	}
	fields := strings.Fields(left)
	if len(fields) != 2 {
		return r, errors.New(`must have methods, joined by commas alone, and one path before "=>"`)
	}
	if fields[0] != "*" {
		for method := range strings.SplitSeq(fields[0], ",") {
			if err := checkMethod(method); err != nil {
				return r, err
			}
			if slices.Contains(r.methods, method) {
				return r, fmt.Errorf("names %s twice", method)
			}
			r.methods = append(r.methods, method)
		}
		if slices.Contains(r.methods, http.MethodGet) && !slices.Contains(r.methods, http.MethodHead) {
			r.methods = append(r.methods, http.MethodHead)
		}
	}
	path, ok := strings.CutPrefix(fields[1], "/")
	if !ok {
		return r, errors.New("the path must begin with /")
	}
	segments := strings.Split(path, "/")
	for i, segment := range segments {
		e, err := parseSegment(segment, i == len(segments)-1)
		if err != nil {
			return r, err
		}
		if e.variable && slices.ContainsFunc(r.path, func(o element) bool { return o.variable && o.text == e.text }) {
			return r, fmt.Errorf("the path has the variable {%s} twice", e.text)
		}
		r.path = append(r.path, e)
	}
	resource = strings.TrimSpace(resource)
	if strings.Contains(resource, "=>") && strings.ContainsFunc(resource, unicode.IsSpace) {
		return r, errors.New(`has a second "=>"; repeat --rule, or put each rule on its own line`)
	}
	if resource == "-" {
		return r, nil
	}
	return r, r.parseResource(resource)
}

func checkMethod(method string) error {
	switch {
	case method == "", strings.ContainsFunc(method, func(c rune) bool { return (c < 'A' || c > 'Z') && c != '-' }):
		return fmt.Errorf(`%q is no method: methods are in capitals and joined by commas, or are "*"`, method)
	case method == http.MethodConnect, method == http.MethodTrace:
		return fmt.Errorf("the proxy does not support %s", method)
	}
	return nil
}

func parseSegment(segment string, last bool) (element, error) {
	name, braced := strings.CutPrefix(segment, "{")
	if !braced {
		if strings.ContainsAny(segment, "{}") {
			return element{}, fmt.Errorf("the segment %q must be a text or a variable like {x}, not both", segment)
		}
		if strings.Contains(segment, "%") {
			return element{}, fmt.Errorf("the segment %q must be written as it is, without %%", segment)
		}
		if _, err := decodeSegment(segment, last, checkPortable); err != nil {
			return element{}, fmt.Errorf("the path %w", err)
		}
		return element{text: segment}, nil
	}
	name, closed := strings.CutSuffix(name, "}")
	name, rest := strings.CutSuffix(name, "...")
	if !closed || !isVariable(name) {
		return element{}, fmt.Errorf("the segment %q must be a variable like {x}: letters, digits and _", segment)
	}
	if rest && !last {
		return element{}, fmt.Errorf("{%s...} must be the end of the path", name)
	}
	return element{text: name, variable: true, rest: rest}, nil
}

func isVariable(name string) bool {
	return name != "" && !strings.ContainsFunc(name, func(c rune) bool {
		return c != '_' && (c < '0' || c > '9') && (c < 'a' || c > 'z') && (c < 'A' || c > 'Z')
	})
}

func (r *Rule) parseResource(text string) error {
	for rest := text; rest != ""; {
		literal, after, braced := strings.Cut(rest, "{")
		if strings.Contains(literal, "}") {
			return fmt.Errorf("the resource %q has a } without {", text)
		}
		if literal != "" {
			r.resource = append(r.resource, element{text: literal})
		}
		if !braced {
			break
		}
		name, end, closed := strings.Cut(after, "}")
		if !closed {
			return fmt.Errorf("the resource %q has a { without }", text)
		}
		if !slices.ContainsFunc(r.path, func(e element) bool { return e.variable && e.text == name }) {
			return fmt.Errorf("the resource uses {%s}, which the path does not have", name)
		}
		r.resource = append(r.resource, element{text: name, variable: true})
		rest = end
	}
	if invalid, ok := errors.AsType[*lease.Error](lease.CheckName("", r.Example())); ok {
		return fmt.Errorf("the resource is not a valid lease name: it %s", invalid.Detail)
	}
	r.names = r.compileNames()
	return nil
}

// Exempt reports whether the requests that match need no token.
func (r *Rule) Exempt() bool { return r.resource == nil }

// guards reports whether the rule requires a token for a method.
func (r *Rule) guards(method string) bool { return r.resource != nil && r.hasMethod(method) }

func (r *Rule) hasMethod(method string) bool {
	if r.methods == nil {
		return !IsRead(method)
	}
	return slices.Contains(r.methods, method)
}

// covers reports whether r matches every request that o matches.
func (r *Rule) covers(o Rule) bool {
	if o.methods == nil && r.methods != nil ||
		slices.ContainsFunc(o.methods, func(method string) bool { return !r.hasMethod(method) }) {
		return false
	}
	for i, e := range r.path {
		switch {
		case i >= len(o.path):
			return false
		case e.rest:
			return true
		case e.variable && !o.path[i].rest && o.path[i] != element{}: // a variable matches any non-empty segment
		case e != o.path[i]:
			return false
		}
	}
	return len(r.path) == len(o.path)
}
