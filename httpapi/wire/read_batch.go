package wire

import (
	"slices"
	"strconv"
	"strings"

	"github.com/highwater/highwater/lease"
)

var batchFields = body(required(value("operations", (*reader).operations,
	func(all *[]lease.Operation) *[]lease.Operation { return all })))

// ReadBatch parses the body of POST /v1/batch. Errors name an operation's field as operations[N].FIELD.
func ReadBatch(body []byte) ([]lease.Operation, error) {
	r := newReader(body)
	defer r.free()
	into := scratch[[]lease.Operation](r)
	given, err := batchFields.read(r, into)
	if err == nil {
		err = r.end()
	}
	all := *into
	*into = nil // the pool must not keep the operations
	if err == nil && given == 0 {
		err = lease.BadRequest("operations", "is missing: a list of 1 to %d operations", lease.MaxOperations)
	} else if err == nil && len(all) == 0 {
		err = lease.BadRequest("operations", "must be 1 to %d operations", lease.MaxOperations)
	}
	return all, err
}

func (r *reader) operations(name string) (all []lease.Operation, err error) {
	err = r.array(name, func(i int) error {
		if i >= lease.MaxOperations {
			return lease.BadRequest(name, "must be 1 to %d operations", lease.MaxOperations)
		}
		o, err := r.operation()
		// Make the error name the field as operations[i].FIELD, unless it is a syntax error that names the whole list.
		if bad, ok := err.(*lease.Error); ok && bad.Field != name {
			at := *bad
			at.Field = strings.TrimSuffix("operations["+strconv.Itoa(i)+"]."+bad.Field, ".")
			return &at
		}
		all = append(all, o)
		return err
	})
	return all, err
}

// element has the fields of every kind of operation.
type element struct {
	Acquire
	op, resource, sequence string
	token                  lease.Token
	count                  int
}

// elementFields describes the fields of every kind of operation in a batch. Only op is marked as required, because the
// other required fields depend on op, and are checked after parsing.
var elementFields = func() fields[element] {
	table := fields[element]{
		required(text("op", func(e *element) *string { return &e.op })),
		text("resource", func(e *element) *string { return &e.resource }),
		token("token", func(e *element) *lease.Token { return &e.token }),
		text("sequence", func(e *element) *string { return &e.sequence }),
		integer("count", 1, lease.MaxCount, func(e *element) *int { return &e.count }),
	}
	for _, f := range acquireFields {
		read := func(r *reader, e *element) error { return f.read(r, &e.Acquire) }
		table = append(table, field[element]{name: f.name, least: f.least, most: f.most, read: read})
	}
	return table
}()

// fieldsOfKind lists the fields that each kind of operation has besides op.
var fieldsOfKind = map[string][]string{
	"acquire": {"resource", "holder", "ttl_ms", "session", "metadata", "lock_delay_ms", "limit", "min_hold_ms"},
	"renew":   {"resource", "token", "ttl_ms"},
	"release": {"resource", "token"},
	"next":    {"sequence", "count"},
}

// operation reads one element of a batch.
func (r *reader) operation() (o lease.Operation, err error) {
	e := scratch[element](r)
	given, err := elementFields.read(r, e)
	if err != nil {
		return o, err
	}
	allowed, known := fieldsOfKind[e.op]
	if !known {
		return o, lease.BadRequest("op", "must be acquire, renew, release or next")
	}
	for i := range elementFields {
		switch name := elementFields[i].name; {
		case given&(1<<i) == 0 || name == "op" || slices.Contains(allowed, name):
		case name == "wait_ms" && e.op == "acquire":
			return o, lease.BadRequest(name, "must not be given in a batch")
		default:
			return o, lease.BadRequest(name, "unknown field for %s (allowed: %s)", e.op, strings.Join(allowed, ", "))
		}
	}
	switch e.op {
	case "acquire":
		if err := e.complete(); err != nil {
			return o, err
		}
		request, err := e.ToAcquire(e.resource)
		o.Acquire = &request
		return o, err
	case "renew":
		o.Renew = &lease.RenewRequest{Resource: e.resource, Token: e.token, TTL: milliseconds(e.TTLMS)}
		return o, o.Renew.Check()
	case "release":
		o.Release = &lease.ReleaseRequest{Resource: e.resource, Token: e.token}
		return o, o.Release.Check()
	}
	o.Next = &lease.NextRequest{Name: e.sequence, Count: max(e.count, 1)}
	return o, o.Next.Check()
}
