package fsm

import (
	"fmt"
	"strings"

	"github.com/highwater/highwater/lease"
)

// Query is a read of the state. It changes nothing, not even the time.
//
// Each query is defined in one place: its struct and its answer method. A query that a follower can forward to the
// leader also has an encode method and a call of defineQuery. The others are local: a node runs them on its own state.
type Query interface{ answer(*State) Answer }

// Answer is the result of a query. If Err is nil, the fields for the query's kind are set.
type Answer struct {
	Err       *lease.Error
	Leases    []lease.Lease    // the result of GetLease (one lease) or ListLeases
	Waiters   []lease.Waiter   // the result of GetQueue
	Token     lease.TokenInfo  // the result of GetToken
	Sequences []lease.Sequence // the result of GetSequence (one sequence) or ListSequences
	Sessions  []lease.Session  // the result of GetSession (one session) or ListSessions
	Floor     lease.Floor      // the result of GetFloor
	Index     uint64           // the index of the last applied log entry; set by GetFloor
	More      bool             // a listing has another page

	Places   []RequestPlace // the result of the query Places: the status of each request that it names
	Requests []Request      // the result of the query Waiting: the requests of all waiters
	Events   []lease.Event  // the result of the query Events
	Next     lease.EventID  // where the next Events query should continue, as its field After
}

// Query runs a query on the current state.
func (s *State) Query(q Query) Answer { return q.answer(s) }

var queryDecoders [256]func(reader) (Query, error)

// defineQuery registers the decoder of a kind, and returns the kind. The kind is the first byte of the encoding, and is
// never reused.
func defineQuery(kind byte, decode func(reader) (Query, error)) byte {
	if queryDecoders[kind] != nil {
		panic(fmt.Sprintf("fsm: query kind %d is defined twice", kind))
	}
	queryDecoders[kind] = decode
	return kind
}

// AppendQuery appends the encoding of q to dst. It panics if q is a kind of query that is never forwarded to the
// leader, and so has no encoding.
func AppendQuery(dst []byte, q Query) []byte {
	return q.(interface{ encode(writer) writer }).encode(dst)
}

// DecodeQuery decodes exactly one query.
func DecodeQuery(b []byte) (Query, error) {
	r := reader{b: b}
	kind := r.byte()
	if decode := queryDecoders[kind]; decode != nil {
		return decode(r)
	}
	r.fail("query kind %d: %w", kind, ErrUnknown)
	return r.query(nil)
}

// query finishes decoding q. It returns an error if r has read an invalid field, or has bytes left over.
func (r *reader) query(q Query) (Query, error) {
	if err := r.finish(); err != nil {
		return nil, fmt.Errorf("malformed query: %w", err)
	}
	return q, nil
}

// list returns one page of the values that ascend yields and visible accepts; a nil visible accepts all. It calls add
// to append each value to the Answer, and add reports whether there is room for more.
func list[V any](
	ascend func(string, func(string, V) bool), p lease.Page, visible func(V) bool, add func(*Answer, string, V) bool,
) (a Answer) {
	if err := p.Check(); err != nil {
		return Answer{Err: refusal(err)}
	}
	n, room := 0, true
	ascend(max(p.Prefix, p.After), func(name string, v V) bool {
		switch {
		case !strings.HasPrefix(name, p.Prefix):
			return false
		case name == p.After, visible != nil && !visible(v): // After is exclusive
			return true
		case n == p.Limit || !room:
			a.More = true
			return false
		}
		n++
		room = add(&a, name, v)
		return true
	})
	return a
}
