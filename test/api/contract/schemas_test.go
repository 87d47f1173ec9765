// Package contract checks the HTTP API against the schemas of its OpenAPI description.
package contract

import (
	"bytes"
	"encoding/json/v2"
	"fmt"
	"net/url"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"

	"github.com/getkin/kin-openapi/openapi3"

	"github.com/highwater/highwater/internal/testkit"
)

// parameterPattern is a parameter in a path.
var parameterPattern = regexp.MustCompile(`\{[^}]*\}`)

// spec is the contract with unlisted fields forbidden, so that every new response field must be documented.
var spec = sync.OnceValues(func() (*openapi3.T, error) {
	contract, err := os.ReadFile(testkit.Path("httpapi/openapi.yaml"))
	if err != nil {
		return nil, err
	}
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
