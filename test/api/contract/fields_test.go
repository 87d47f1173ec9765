package contract

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"

	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// TestFieldsMatchTheContract compares wire's parsers with the request bodies in openapi.yaml.
func TestFieldsMatchTheContract(t *testing.T) {
	doc, err := openapi3.NewLoader().LoadFromFile(testkit.Path("httpapi/openapi.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	bodies := map[string]*openapi3.Schema{} // by operation ID
	for _, path := range doc.Paths.Map() {
		for _, o := range path.Operations() {
			if o.RequestBody != nil && o.RequestBody.Value.Content["application/json"] != nil {
				bodies[o.OperationID] = o.RequestBody.Value.Content["application/json"].Schema.Value
			}
		}
	}
	bodies["element"] = bodies["batch"].Properties["operations"].Value.Items.Value

	parsers := map[string]bodyParser{
		"acquire":        parserOf(func(b []byte) (wire.Acquire, error) { return wire.ReadAcquire(b, false) }),
		"acquireSeveral": parserOf(func(b []byte) (wire.Acquire, error) { return wire.ReadAcquire(b, true) }),
		"renew":          parserOf(wire.ReadRenew),
		"next":           parserOf(wire.ReadNext),
		"startSequence":  parserOf(wire.ReadStart),
		"createSession":  parserOf(wire.ReadCreateSession),
		"renewSession":   parserOf(wire.ReadRenewSession),
		"raiseFloor":     parserOf(wire.ReadRaiseFloor),
		"finishRecovery": parserOf(wire.ReadFinishRecovery),
		"addNode":        parserOf(wire.ReadAddNode),
		"moveLeader":     parserOf(wire.ReadMoveLeader),
		"batch": parserOf(func(b []byte) (wire.Batch, error) {
			_, err := wire.ReadBatch(b)
			return wire.Batch{}, err
		}),
		"element": parserOf(func(b []byte) (wire.Operation, error) {
			_, err := wire.ReadBatch(fmt.Appendf(nil, `{"operations":[%s]}`, b))
			return wire.Operation{}, err
		}),
	}
	for id, schema := range bodies {
		parser, ok := parsers[id]
		if !ok {
			t.Errorf("the body of %s is not checked", id)
			continue
		}
		t.Run(id, func(t *testing.T) { parser.check(t, schema) })
	}
}

func TestContractAcceptsTheSameTextAsTheNode(t *testing.T) {
	doc, err := spec()
	if err != nil {
		t.Fatal(err)
	}
	texts := []string{""}
	for i := 0; len([]rune(texts[i])) < 4; i++ {
		for _, next := range "a./ é\x00\n\x7f\u009f\u00a0" {
			texts = append(texts, texts[i]+string(next))
		}
	}
	for name, check := range map[string]func(field, text string) error{"Name": lease.CheckName, "Holder": lease.CheckHolder} {
		for _, text := range texts {
			got, want := doc.Components.Schemas[name].Value.VisitJSON(text), check(name, text)
			if (got == nil) != (want == nil) {
				t.Fatalf("%s %q: the contract says %v, and the node %v", name, text, got, want)
			}
		}
	}
}

// bodyParser is one of wire's Read functions, with the struct that describes its body.
type bodyParser struct {
	body  reflect.Type
	parse func([]byte) error
}

func parserOf[T any](read func([]byte) (T, error)) bodyParser {
	return bodyParser{reflect.TypeFor[T](), func(b []byte) error { _, err := read(b); return err }}
}

// objection parses a body with one field, and returns the error's detail if it names that field.
func (p bodyParser) objection(field, value string) string {
	e, ok := errors.AsType[*lease.Error](p.parse(fmt.Appendf(nil, `{%q:%s}`, field, value)))
	if !ok || strings.TrimPrefix(e.Field, "operations[0].") != field {
		return ""
	}
	return e.Detail
}

func (p bodyParser) knows(field string) bool {
	return !strings.HasPrefix(p.objection(field, "-1"), "unknown field")
}

func (p bodyParser) check(t *testing.T, schema *openapi3.Schema) {
	if has := schema.AdditionalProperties.Has; has == nil || *has {
		t.Error("the contract allows unknown fields, want additionalProperties: false")
	}
	for name, property := range schema.Properties {
		if property.Value.Default != nil {
			t.Errorf("%s has a default, which generated clients always send; want it in the description", name)
		}
		if !p.knows(name) {
			t.Errorf("the parser lacks %s", name)
			continue
		}
		// Only required fields reject null.
		if required := p.objection(name, "null") != ""; required != slices.Contains(schema.Required, name) {
			t.Errorf("%s: required is %t, unlike in the contract", name, required)
		}
		if v := property.Value; v.Type.Is("integer") {
			want := fmt.Sprintf("must be an integer from %.0f to %.0f", *v.Min, *v.Max)
			if got := p.objection(name, "-1"); got != want {
				t.Errorf("%s: got %q, want %q", name, got, want)
			}
		}
	}
	for field := range p.body.Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		if schema.Properties[name] == nil && p.knows(name) {
			t.Errorf("the contract lacks %s", name)
		}
	}
}
