package compat

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"

	"github.com/highwater/highwater/internal/testkit/testbin"
)

// TestRoutesAndFieldsAreKept compares the OpenAPI documents that both versions serve. The tests of package
// httpapi hold the server to its document.
func TestRoutesAndFieldsAreKept(t *testing.T) {
	t.Parallel()
	testbin.EachSupported(t, testRoutesAndFieldsAreKept)
}

func testRoutesAndFieldsAreKept(t *testing.T, old string) {
	released := describeAPI(t, old)
	wantExamples(t, released, "DELETE /v1/leases/{resource} query force",
		"POST /v1/leases/{resource} 201 application/json .token is integer")
	wantKept(t, released, describeAPI(t, testbin.Current(t)))
}

func describeAPI(t *testing.T, binary string) facts {
	text := strings.ReplaceAll(serve(t, binary).call("GET", "/openapi.yaml", "", ""), "x-one-of:", "oneOf:")
	doc, err := openapi3.NewLoader().LoadFromData([]byte(text))
	must(t, err)
	f := facts{}
	for path, item := range doc.Paths.Map() {
		for method, op := range item.Operations() {
			route := method + " " + path
			for _, p := range slices.Concat(item.Parameters, op.Parameters) {
				at := route + " " + p.Value.In + " " + p.Value.Name
				addSchema(f, at, p.Value.Schema, true)
				if !p.Value.Required {
					f[at+" is optional"] = true
				}
			}
			if op.RequestBody != nil {
				for mediaType, body := range op.RequestBody.Value.Content {
					addSchema(f, route+" request "+mediaType+" ", body.Schema, true)
				}
			}
			for status, response := range op.Responses.Map() {
				f[route+" "+status] = true
				for header := range response.Value.Headers {
					f[route+" "+status+" header "+header] = true
				}
				for mediaType, body := range response.Value.Content {
					addSchema(f, route+" "+status+" "+mediaType+" ", body.Schema, false)
				}
			}
		}
	}
	return f
}

// addSchema adds what a client may rely on: fields, types, enum values, the optional fields of a request, and
// the required fields of a response.
func addSchema(f facts, at string, ref *openapi3.SchemaRef, request bool) {
	if ref == nil {
		return
	}
	s := ref.Value
	f[at] = true
	for _, kind := range s.Type.Slice() {
		f[at+" is "+kind] = true
	}
	for _, value := range s.Enum {
		f[fmt.Sprint(at, " can be ", value)] = true
	}
	for name, property := range s.Properties {
		addSchema(f, at+"."+name, property, request)
		if request && !slices.Contains(s.Required, name) {
			f[at+"."+name+" required=false"] = true
		}
	}
	for _, name := range s.Required {
		if !request {
			f[at+"."+name+" required=true"] = true
		}
	}
	addSchema(f, at+"[]", s.Items, request)
	for _, alternative := range slices.Concat(s.OneOf, s.AnyOf, s.AllOf) {
		addSchema(f, at, alternative, request)
	}
}
