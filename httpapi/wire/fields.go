package wire

import (
	"slices"

	"github.com/highwater/highwater/lease"
)

// field describes one field of a request body of type T. A test checks every table of fields against openapi.yaml.
type field[T any] struct {
	name string
	// A required field rejects null. In other fields null means absent, which is how many JSON libraries write absent
	// fields.
	required    bool
	least, most int64 // the range of an integer
	read        func(r *reader, into *T) error
}

// fields describes all fields of a request body.
type fields[T any] []field[T]

// nullable has the names of the optional fields of all request bodies. Every body accepts null for these names, even if
// it has no such field, so that a client can use one type for several kinds of request.
var nullable = map[string]bool{}

// body declares the fields of a request body. It also adds the names of the optional fields to the map nullable.
func body[T any](table ...field[T]) fields[T] {
	for _, f := range table {
		nullable[f.name] = nullable[f.name] || !f.required
	}
	return table
}

func required[T any](f field[T]) field[T] {
	f.required = true
	return f
}

// value returns the description of a field that the function read parses, and that is stored where the function at
// points.
func value[T, V any](name string, read func(*reader, string) (V, error), at func(*T) *V) field[T] {
	return field[T]{name: name, read: func(r *reader, into *T) (err error) {
		*at(into), err = read(r, name)
		return err
	}}
}

func text[T any](name string, at func(*T) *string) field[T] { return value(name, (*reader).text, at) }

func integer[T any, N ~int | ~int64](name string, least, most int64, at func(*T) *N) field[T] {
	return field[T]{name: name, least: least, most: most, read: func(r *reader, into *T) error {
		n, err := r.integer(name, least, most)
		*at(into) = N(n)
		return err
	}}
}

func token[T any](name string, at func(*T) *lease.Token) field[T] {
	return integer(name, 1, int64(lease.MaxToken), at)
}

func ttl[T any](at func(*T) *int64) field[T] {
	return integer("ttl_ms", lease.MinTTL.Milliseconds(), lease.MaxTTL.Milliseconds(), at)
}

// parse reads data, which must be exactly one JSON object.
func (table fields[T]) parse(data []byte) (T, error) {
	r := newReader(data)
	defer r.free()
	into := scratch[T](r)
	_, err := table.read(r, into)
	if err == nil {
		err = r.end()
	}
	return *into, err
}

// parseOptional is parse for a body that may be empty.
func (table fields[T]) parseOptional(data []byte) (zero T, err error) {
	if len(data) == 0 {
		return zero, nil
	}
	return table.parse(data)
}

// read reads one object. Bit i of given is set if the object had a value for table[i].
func (table fields[T]) read(r *reader, into *T) (given uint64, err error) {
	err = r.object(func(name []byte) error {
		i := slices.IndexFunc(table, func(f field[T]) bool { return f.name == string(name) })
		if i >= 0 && (table[i].required || r.dec.PeekKind() != 'n') {
			given |= 1 << i
			return table[i].read(r, into)
		}
		var known string
		if i >= 0 {
			known = table[i].name
		} else if known = string(name); !nullable[known] || r.dec.PeekKind() != 'n' {
			return lease.BadRequest(known, "unknown field (names are case-sensitive)")
		}
		if err := r.dec.SkipValue(); err != nil {
			return malformedValue(known, err)
		}
		return nil
	})
	return given, err
}
