package httpapi

import (
	"crypto/sha256"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"slices"

	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/lease"
)

// idempotencyKey returns the request's Idempotency-Key, if any, with a hash of the method, the decoded path, the query
// and the parsed body. Field order and spacing therefore do not make a retry a different request. The hash's input
// must never change, because a retry may reach another version.
func (q *request) idempotencyKey(path string, body any) (lease.Key, error) {
	text := q.Header.Get("Idempotency-Key")
	if text == "" {
		return lease.Key{}, nil
	}
	b := newBuffer()
	defer b.free()
	for _, part := range []string{q.Method, path, q.query.Encode()} { // Encode sorts the query parameters
		b.b = append(append(b.b, part...), 0)
	}
	var err error
	if b.b, err = appendCanonical(b.b, body); err != nil {
		return lease.Key{}, err
	}
	hash := sha256.Sum256(b.b)
	return lease.Key{Text: text, Payload: [16]byte(hash[:16])}, nil
}

// appendCanonical appends the form of a body that is hashed: its JSON, with the fields of any metadata sorted. The
// frequent bodies avoid reflection, unless they have metadata.
func appendCanonical(b []byte, body any) ([]byte, error) {
	switch typed := body.(type) {
	case wire.Next:
		return typed.Append(b), nil
	case wire.Acquire:
		if typed.Metadata == nil {
			return typed.Append(b), nil
		}
	case []lease.Operation:
		if !slices.ContainsFunc(typed, hasMetadata) {
			return appendOperations(b, typed), nil
		}
		body = wire.FromBatch(typed)
	}
	encoded, err := json.Marshal(body, jsontext.ReorderRawObjects(true))
	return append(b, encoded...), err
}

func hasMetadata(o lease.Operation) bool { return o.Acquire != nil && o.Acquire.Metadata != nil }

// appendOperations appends a [wire.Batch].
func appendOperations(b []byte, operations []lease.Operation) []byte {
	b = append(b, `{"operations":[`...)
	for i, o := range operations {
		if i > 0 {
			b = append(b, ',')
		}
		b = wire.FromOperation(o).Append(b)
	}
	return append(b, "]}"...)
}
