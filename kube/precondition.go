package kube

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/yaml"
)

const protobufPrefix = "k8s\x00"

// precondition is the resource version that a request's body requires its object to have.
type precondition struct {
	version string                      // empty if the body names none
	replace func(version string) []byte // returns the body with another resource version
}

// findPrecondition returns the resource version that a Kubernetes request's body requires. The body is an object, a
// patch or the options of a delete, encoded as Protobuf, JSON or YAML. The result's replace function returns no error,
// because a body that was decoded can always be encoded again.
func findPrecondition(body []byte) precondition {
	if envelope, ok := bytes.CutPrefix(body, []byte(protobufPrefix)); ok {
		return protobufPrecondition(envelope)
	}
	if !json.Valid(body) {
		body, _ = yaml.YAMLToJSON(body)
	}
	var document any
	decoder := json.NewDecoder(bytes.NewReader(body))
	decoder.UseNumber()
	if decoder.Decode(&document) != nil {
		return precondition{}
	}
	var p precondition
	var setters []func(string)
	find := func(value any, path string) {
		var parent map[string]any
		var key string
		for _, key = range strings.Split(path, "/") {
			parent, _ = value.(map[string]any)
			value = parent[key]
		}
		if version, _ := value.(string); version != "" && (p.version == "" || p.version == version) {
			p.version, setters = version, append(setters, func(version string) { parent[key] = version })
		}
	}
	find(document, "metadata/resourceVersion")
	find(document, "preconditions/resourceVersion")
	operations, _ := document.([]any) // the operations of a JSON patch
	for _, operation := range operations {
		fields, _ := operation.(map[string]any)
		path, _ := fields["path"].(string)
		if rest, ok := strings.CutPrefix("/metadata/resourceVersion", path); ok {
			find(operation, "value"+rest)
		}
	}
	p.replace = func(version string) []byte {
		for _, set := range setters {
			set(version)
		}
		body, _ := json.Marshal(document)
		return body
	}
	return p
}

// protobufPrecondition returns the resource version that a request's Protobuf body requires. It needs no schema,
// because every Kubernetes object has its metadata in field 1. To replace the version, it appends the field again,
// because in Protobuf a later value overrides an earlier one.
func protobufPrecondition(data []byte) (p precondition) {
	var envelope runtime.Unknown
	var object metav1.PartialObjectMetadata
	var options metav1.DeleteOptions
	var outer, inner protowire.Number
	switch {
	case envelope.Unmarshal(data) != nil:
	case envelope.Kind != "DeleteOptions":
		if object.Unmarshal(envelope.Raw) == nil {
			p.version, outer, inner = object.ResourceVersion, 1, 6
		}
	case options.Unmarshal(envelope.Raw) == nil && options.Preconditions != nil && options.Preconditions.ResourceVersion != nil:
		p.version, outer, inner = *options.Preconditions.ResourceVersion, 2, 2
	}
	field := func(number protowire.Number, value []byte) []byte {
		return protowire.AppendBytes(protowire.AppendTag(nil, number, protowire.BytesType), value)
	}
	p.replace = func(version string) []byte {
		envelope.Raw = slices.Concat(envelope.Raw, field(outer, field(inner, []byte(version))))
		data, _ := envelope.Marshal()
		return append([]byte(protobufPrefix), data...)
	}
	return p
}
