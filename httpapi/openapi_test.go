package httpapi

import (
	"encoding/gob"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/gorilla/mux"
	"go.yaml.in/yaml/v3"

	"github.com/highwater/highwater/internal/testkit"
)

// parameterPattern is a parameter in a path of OpenAPI or mux.
var parameterPattern = regexp.MustCompile(`\{[^}]*\}`)

// contractOperation is the part of an operation in openapi.yaml that a route's row repeats.
type contractOperation struct {
	OperationID string `yaml:"operationId"`
	Parameters  []contractParameter
	Security    *[]any
	RequestBody any `yaml:"requestBody"`
}

type contractParameter struct {
	Ref      string `yaml:"$ref"`
	Name, In string
}

// contractPaths returns the operations by their path, with each parameter as {}, and by their method.
func contractPaths(t *testing.T) map[string]map[string]contractOperation {
	var doc struct {
		Paths      map[string]map[string]yaml.Node
		Components struct{ Parameters map[string]contractParameter }
	}
	testkit.Must(t, yaml.Unmarshal(contract, &doc))
	paths := map[string]map[string]contractOperation{}
	for template, item := range doc.Paths {
		operations := map[string]contractOperation{}
		delete(item, "parameters") // of the path
		for method, node := range item {
			var o contractOperation
			testkit.Must(t, node.Decode(&o))
			for i, p := range o.Parameters {
				if p.Ref != "" {
					o.Parameters[i] = doc.Components.Parameters[strings.TrimPrefix(p.Ref, "#/components/parameters/")]
				}
			}
			operations[strings.ToUpper(method)] = o
		}
		paths[parameterPattern.ReplaceAllString(template, "{}")] = operations
	}
	return paths
}

// recordExchange keeps a request and its response for test/api/contract, which checks them against the contract's
// schemas. That takes a library which the users of this module should not inherit.
func recordExchange(t testing.TB, method, target, body string, a response) {
	dir := os.Getenv("HIGHWATER_EXCHANGES")
	if dir == "" {
		return
	}
	file, err := os.CreateTemp(dir, "")
	testkit.Must(t, err)
	defer file.Close()
	testkit.Must(t, gob.NewEncoder(file).Encode(testkit.Exchange{
		Test: t.Name(), Method: method, Target: target, Body: body,
		Status: a.StatusCode, ContentType: a.Header.Get("Content-Type"), Response: string(a.body),
	}))
}

// Every path and method of the router is in the contract, and nothing else.
func TestContractHasEveryRoute(t *testing.T) {
	f, addr := serve(t)
	want := map[string]string{}
	for path, item := range contractPaths(t) {
		var methods []string
		for method := range item {
			methods = append(methods, method)
			if method == "GET" {
				methods = append(methods, "HEAD")
			}
		}
		slices.Sort(methods)
		want[path] = strings.Join(methods, ", ")
	}
	routes := newAPI(Config{Authority: f, Cluster: cluster, NoSockets: true}).routes // sockets are private
	err := routes.Walk(func(route *mux.Route, _ *mux.Router, _ []*mux.Route) error {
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
	paths := contractPaths(t)
	for _, r := range routes {
		o, ok := paths[parameterPattern.ReplaceAllString(r.path, "{}")][r.method]
		if !ok {
			t.Fatalf("the contract lacks %s %s", r.method, r.path)
		}
		var query []string
		for _, p := range o.Parameters {
			if p.In == "query" {
				query = append(query, p.Name)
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

// These requests reach every success that the contract lists.
func TestValidRequestsSucceed(t *testing.T) {
	_, addr := serve(t)
	for _, r := range append(slices.DeleteFunc(slices.Clone(every), func(r struct{ method, target, body string }) bool { return r.target == "/v1/cluster/backup" }), []struct{ method, target, body string }{
		{"PUT", "/v1/sequences/frozen", `{"start":1}`}, {"GET", "/v1/node/pause", ""}, {"DELETE", "/v1/node/pause", ""},
		{"GET", "/v1/inspect/overview", ""}, {"GET", "/v1/inspect/leases?holder=h", ""},
		{"GET", "/v1/inspect/prefixes", ""}, {"GET", "/v1/inspect/history/a", ""}, {"GET", "/v1/inspect/slots/a", ""},
		{"GET", "/v1/cluster", ""}, {"GET", "/livez", ""}, {"GET", "/readyz", ""}, {"GET", "/openapi.yaml", ""}, {"GET", "/", ""}, {"GET", "/ui/console.js", ""},
	}...) {
		if a := send(t, addr, r.method, r.target, r.body); a.StatusCode >= 300 {
			t.Errorf("%s %s returned %d, want success: %s", r.method, r.target, a.StatusCode, a.body)
		}
	}
}
