package wire

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"io"
	"sync"

	"github.com/highwater/highwater/internal/jsonint"
	"github.com/highwater/highwater/lease"
)

// reader reads a request body. Its decoder rejects duplicate names, invalid UTF-8, lone surrogates and deep nesting.
type reader struct {
	dec     jsontext.Decoder
	buf     bytes.Buffer
	targets []any // a reusable value to parse into, for each type of body; see scratch
}

var readers = sync.Pool{New: func() any { return new(reader) }}

func newReader(data []byte) *reader {
	r := readers.Get().(*reader)
	r.buf = *bytes.NewBuffer(data)
	r.dec.Reset(&r.buf)
	return r
}

func (r *reader) free() {
	r.buf = bytes.Buffer{} // the pool must not keep the body
	r.dec.Reset(&r.buf)
	readers.Put(r)
}

// scratch returns a zeroed T to parse a body into, which is reused along with r. A local variable would escape to the
// heap on every request, because the field parsers write to it through function values.
func scratch[T any](r *reader) *T {
	for _, target := range r.targets {
		if t, ok := target.(*T); ok {
			var zero T
			*t = zero
			return t
		}
	}
	r.targets = append(r.targets, new(T))
	return scratch[T](r)
}

// end rejects anything after the body's object.
func (r *reader) end() error {
	if _, err := r.dec.ReadToken(); err != io.EOF {
		return lease.BadRequest("", "unexpected data after the JSON object")
	}
	return nil
}

// object calls readValue for each field of an object. name is valid until readValue uses the decoder.
func (r *reader) object(readValue func(name []byte) error) error {
	if kind := r.dec.PeekKind(); kind != '{' && kind != 0 {
		return lease.BadRequest("", "the body must be a JSON object")
	}
	if _, err := r.dec.ReadToken(); err != nil {
		return malformed(err)
	}
	for r.dec.PeekKind() == '"' {
		quoted, err := r.dec.ReadValue()
		if err != nil {
			return malformed(err)
		}
		name := []byte(quoted[1 : len(quoted)-1])
		if bytes.IndexByte(name, '\\') >= 0 {
			name, _ = jsontext.AppendUnquote(nil, quoted) // the decoder has validated it
		}
		if err := readValue(name); err != nil {
			return err
		}
	}
	if _, err := r.dec.ReadToken(); err != nil {
		return malformed(err)
	}
	return nil
}

// text reads a string.
func (r *reader) text(name string) (string, error) {
	if kind := r.dec.PeekKind(); kind != '"' && kind != 0 {
		return "", lease.BadRequest(name, "must be a string")
	}
	token, err := r.dec.ReadToken()
	if err != nil {
		return "", malformedValue(name, err)
	}
	return token.String(), nil
}

// session reads a session ID.
func (r *reader) session(name string) (string, error) {
	text, err := r.text(name)
	if err == nil {
		_, err = lease.ParseSessionID(name, text)
	}
	return text, err
}

// array reads a list, and calls element to read each value in it.
func (r *reader) array(name string, element func(i int) error) error {
	if kind := r.dec.PeekKind(); kind != '[' && kind != 0 {
		return lease.BadRequest(name, "must be a list")
	}
	if _, err := r.dec.ReadToken(); err != nil {
		return malformedValue(name, err)
	}
	for i := 0; r.dec.PeekKind() != ']'; i++ {
		if err := element(i); err != nil {
			return err
		}
	}
	_, err := r.dec.ReadToken()
	return err
}

// resources reads a list of resource names.
func (r *reader) resources(name string) (all []string, err error) {
	const most = lease.MaxResources
	err = r.array(name, func(i int) error {
		value, err := r.dec.ReadValue()
		if err != nil {
			return malformedValue(name, err)
		}
		if value.Kind() != '"' || i >= most {
			return lease.BadRequest(name, "must be a list of 1 to %d strings", most)
		}
		text, _ := jsontext.AppendUnquote(nil, value) // the decoder has validated it
		all = append(all, string(text))
		return nil
	})
	if err == nil && len(all) == 0 {
		err = lease.BadRequest(name, "must be a list of 1 to %d strings", most)
	}
	return all, err
}

// integer reads a whole number in the range.
func (r *reader) integer(name string, least, most int64) (int64, error) {
	value, err := r.dec.ReadValue()
	if err != nil {
		return 0, malformedValue(name, err)
	}
	n, ok := jsonint.Parse(string(value))
	if !ok || n < least || n > most {
		return 0, lease.BadRequest(name, "must be an integer from %d to %d", least, most)
	}
	return n, nil
}

func (r *reader) boolean(name string) (bool, error) {
	value, err := r.dec.ReadValue()
	if err != nil {
		return false, malformedValue(name, err)
	}
	if kind := value.Kind(); kind != 't' && kind != 'f' {
		return false, lease.BadRequest(name, "must be true or false")
	}
	return value.Kind() == 't', nil
}

// metadata reads a JSON object and keeps its bytes.
func (r *reader) metadata(name string) (jsontext.Value, error) {
	value, err := r.dec.ReadValue()
	if err != nil {
		return nil, malformedValue(name, err)
	}
	if value.Kind() != '{' {
		return nil, lease.BadRequest(name, "must be a JSON object")
	}
	if len(value) > lease.MaxMetadata {
		return nil, lease.BadRequest(name, "must be at most %d bytes of JSON, not %d", lease.MaxMetadata, len(value))
	}
	if depth(value) > lease.MaxMetadataDepth {
		return nil, lease.BadRequest(name, "must be nested at most %d deep", lease.MaxMetadataDepth)
	}
	return value.Clone(), nil
}

// depth returns the maximum nesting of objects and arrays in a valid value.
func depth(value jsontext.Value) int {
	deepest := 0
	dec := jsontext.NewDecoder(bytes.NewReader(value))
	for {
		if _, err := dec.ReadToken(); err != nil {
			return deepest
		}
		deepest = max(deepest, dec.StackDepth())
	}
}

// malformed converts a decoder's error to a bad-request error, which names the field if the decoder knows it.
func malformed(err error) *lease.Error {
	syntax, ok := errors.AsType[*jsontext.SyntacticError](err)
	if !ok {
		return lease.BadRequest("", "the body must be one JSON object")
	}
	field := ""
	for token := range syntax.JSONPointer.Tokens() {
		field = token
		break
	}
	if errors.Is(err, jsontext.ErrDuplicateName) {
		if at := syntax.JSONPointer; at.Parent() != "" {
			return lease.BadRequest(field, "has the field %q twice", at.LastToken())
		}
		return lease.BadRequest(field, "is given twice")
	}
	return lease.BadRequest(field, "the body is not valid JSON: %v at byte %d", syntax.Err, syntax.ByteOffset)
}

// malformedValue converts a decoder's error to a bad-request error that names the given field.
func malformedValue(name string, err error) error {
	e := malformed(err)
	e.Field = name
	return e
}
