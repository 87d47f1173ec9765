package httpapi

import (
	"bytes"
	"encoding/json/v2"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/gorilla/mux"

	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/lease"
)

// parameterPattern is a parameter in a path of OpenAPI or mux.
var parameterPattern = regexp.MustCompile(`\{[^}]*\}`)

// spec is the contract with unlisted fields forbidden, so that every new response field must be documented.
var spec = sync.OnceValues(func() (*openapi3.T, error) {
	loader := openapi3.NewLoader()
	doc, err := loader.LoadFromData(bytes.ReplaceAll(contract, []byte("x-one-of:"), []byte("oneOf:")))
	if err != nil {
		return nil, err
	}
	if err := doc.Validate(loader.Context); err != nil {
		return nil, err
	}
	no := false
	var close func(ref *openapi3.SchemaRef)
	close = func(ref *openapi3.SchemaRef) {
		if ref == nil || ref.Value == nil {
			return
		}
		s := ref.Value
		if s.Type.Is("object") && s.AdditionalProperties.Has == nil {
			s.AdditionalProperties.Has = &no
			for _, p := range s.Properties {
				close(p)
			}
		}
		close(s.Items)
	}
	for _, s := range doc.Components.Schemas {
		close(s)
	}
	return doc, nil
})

// specOperation returns the contract's operation for a request, or nil.
func specOperation(method, path string) (*openapi3.Operation, error) {
	doc, err := spec()
	if err != nil {
		return nil, err
	}
	if method == "HEAD" {
		method = "GET"
	}
	for template, item := range doc.Paths.Map() {
		if pathPattern(template).MatchString(path) {
			return item.GetOperation(method), nil
		}
	}
	return nil, nil
}

var pathPatterns sync.Map // every response of every test needs them

// pathPattern returns the expression that matches the paths of a template.
func pathPattern(template string) *regexp.Regexp {
	pattern, ok := pathPatterns.Load(template)
	if !ok {
		parts := parameterPattern.Split(template, -1)
		for i := range parts {
			parts[i] = regexp.QuoteMeta(parts[i])
		}
		pattern = regexp.MustCompile("^" + strings.Join(parts, ".+") + "$")
		pathPatterns.Store(template, pattern)
	}
	return pattern.(*regexp.Regexp)
}

// seen records the operations and statuses that were checked.
var seen sync.Map

// conforms checks a request and its response against the contract.
func conforms(method, target, body string, status int, contentType, answer string) error {
	path, rawQuery, _ := strings.Cut(target, "?")
	o, err := specOperation(method, path)
	if o == nil || err != nil {
		return err
	}
	seen.Store(fmt.Sprint(o.OperationID, " ", status), true)
	if status < 300 {
		if err := requestConforms(o, path, rawQuery, body); err != nil {
			return fmt.Errorf("%s took what the contract does not have: %w", o.OperationID, err)
		}
	}
	response := o.Responses.Status(status)
	if response == nil {
		response = o.Responses.Default()
		if status < 300 {
			return fmt.Errorf("%s answers %d, which the contract does not have", o.OperationID, status)
		}
	}
	content := response.Value.Content[contentType]
	if content == nil {
		return fmt.Errorf("%s answers %s, which the contract does not have", o.OperationID, contentType)
	}
	if method == "HEAD" {
		return nil
	}
	if strings.HasSuffix(contentType, "json") {
		return matches(content.Schema, answer)
	}
	return content.Schema.Value.VisitJSON(answer)
}

func matches(schema *openapi3.SchemaRef, text string) error {
	var value any
	if err := json.Unmarshal([]byte(text), &value); err != nil {
		return err
	}
	return schema.Value.VisitJSON(value, openapi3.MultiErrors(), openapi3.EnableFormatValidation())
}

func requestConforms(o *openapi3.Operation, path, rawQuery, body string) error {
	if body != "" {
		if o.RequestBody == nil {
			return fmt.Errorf("a body")
		}
		if content := o.RequestBody.Value.Content["application/json"]; content != nil {
			if err := matches(content.Schema, body); err != nil {
				return err
			}
		}
	} else if o.RequestBody != nil && o.RequestBody.Value.Required {
		return fmt.Errorf("no body")
	}
	values, err := url.ParseQuery(rawQuery)
	if err != nil {
		return err
	}
	for name := range values {
		p := o.Parameters.GetByInAndName("query", name)
		if p == nil {
			return fmt.Errorf("the parameter %s", name)
		}
		var value any = values.Get(name)
		switch {
		case p.Schema.Value.Type.Is("integer"):
			if value, err = strconv.ParseFloat(values.Get(name), 64); err != nil {
				return err
			}
		case p.Schema.Value.Type.Is("array"):
			var list []any
			for part := range strings.SplitSeq(values.Get(name), ",") {
				list = append(list, part)
			}
			value = list
		}
		if err := p.Schema.Value.VisitJSON(value); err != nil {
			return fmt.Errorf("the parameter %s: %w", name, err)
		}
	}
	return nil
}

// Every path and method of the router is in the contract, and nothing else.
func TestContractHasEveryRoute(t *testing.T) {
	f, addr := serve(t)
	doc, err := spec()
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]string{}
	for path, item := range doc.Paths.Map() {
		var methods []string
		for method := range item.Operations() {
			methods = append(methods, method)
			if method == "GET" {
				methods = append(methods, "HEAD")
			}
		}
		slices.Sort(methods)
		want[parameterPattern.ReplaceAllString(path, "{}")] = strings.Join(methods, ", ")
	}
	routes := newAPI(Config{Authority: f, Cluster: cluster, NoSockets: true}).routes // sockets are private
	err = routes.Walk(func(route *mux.Route, _ *mux.Router, _ []*mux.Route) error {
		template := route.GetName()
		path := parameterPattern.ReplaceAllString(template, "{}")
		if got := send(t, addr, "PATCH", strings.ReplaceAll(path, "{}", "1"), "").Header.Get("Allow"); got != want[path] {
			t.Errorf("%s takes %q, and in the contract %q", path, got, want[path])
		}
		delete(want, path)
		return nil
	})
	if err != nil || len(want) != 0 {
		t.Errorf("%v; only the contract has %v", err, want)
	}
	if a := send(t, addr, "GET", "/openapi.yaml", ""); string(a.body) != string(contract) {
		t.Error("what is served is another contract")
	}
}

// Each row has the query parameters, the kind of body and the authentication that the contract gives it.
func TestRowsMatchTheContract(t *testing.T) {
	for _, r := range routes {
		o, err := specOperation(r.method, parameterPattern.ReplaceAllString(r.path, "1"))
		if o == nil {
			t.Fatalf("the contract lacks %s %s: %v", r.method, r.path, err)
		}
		var query []string
		for _, p := range o.Parameters {
			if p.Value.In == "query" {
				query = append(query, p.Value.Name)
			}
		}
		slices.Sort(query)
		if !slices.Equal(query, slices.Sorted(slices.Values(r.query))) {
			t.Errorf("%s accepts the parameters %v, and the contract lists %v", o.OperationID, r.query, query)
		}
		if public := o.Security != nil && len(*o.Security) == 0; public != r.public {
			t.Errorf("%s: public is %t, and %t in the contract", o.OperationID, r.public, public)
		}
		if (o.RequestBody != nil) != (r.method == "POST" || r.method == "PUT") {
			t.Errorf("%s: only POST and PUT have a body, and they always do", o.OperationID)
		}
	}
}

// A valid request reaches every success that the contract lists. send checks each response against the contract.
func TestContractHoldsForEverySuccess(t *testing.T) {
	_, addr := serve(t)
	for _, r := range append(slices.DeleteFunc(slices.Clone(every), func(r struct{ method, target, body string }) bool { return r.target == "/v1/cluster/backup" }), []struct{ method, target, body string }{
		{"PUT", "/v1/sequences/frozen", `{"start":1}`}, {"GET", "/v1/node/pause", ""}, {"DELETE", "/v1/node/pause", ""},
		{"GET", "/v1/inspect/overview", ""}, {"GET", "/v1/inspect/leases?holder=h", ""},
		{"GET", "/v1/inspect/prefixes", ""}, {"GET", "/v1/inspect/history/a", ""}, {"GET", "/v1/inspect/slots/a", ""},
		{"GET", "/v1/cluster", ""}, {"GET", "/livez", ""}, {"GET", "/readyz", ""}, {"GET", "/openapi.yaml", ""}, {"GET", "/", ""}, {"GET", "/ui/console.js", ""},
	}...) {
		send(t, addr, r.method, r.target, r.body)
	}
	doc, err := spec()
	if err != nil {
		t.Fatal(err)
	}
	for _, item := range doc.Paths.Map() {
		for _, o := range item.Operations() {
			for status := range o.Responses.Map() {
				if _, ok := seen.Load(o.OperationID + " " + status); !ok && strings.HasPrefix(status, "2") && !slices.Contains([]string{"events", "backup", "metrics"}, o.OperationID) {
					t.Errorf("no test has had %s of %s", status, o.OperationID)
				}
			}
		}
	}
	for _, e := range []lease.Event{
		event(7, lease.EventGranted, "a"),
		{ID: at(7), Type: lease.EventQueued, Resource: "a", Holder: "h", At: granted},
		{ID: at(7), Type: lease.EventRevoked, Resource: "a", Token: 7, Holder: "h", At: granted, Reason: "r", SupersededBy: 8},
	} {
		data, err := json.Marshal(wire.FromEvent(e))
		if err != nil {
			t.Fatal(err)
		}
		if err := matches(doc.Components.Schemas["Event"], string(data)); err != nil {
			t.Errorf("%s: %v", data, err)
		}
	}
}
