package fsm

import (
	"encoding/binary"
	"slices"

	"github.com/highwater/highwater/fsm/internal/packed"
	"github.com/highwater/highwater/lease"
)

// The result that an idempotency key stores is in the format of AppendResult. Since LevelTenants, the result of a batch
// is resultCompactBatch followed by one varint per operation. A varint's low bits are a kind, and the rest is a number.
// Names are omitted, because a retry repeats them.
const (
	// compactDone is a success without a value. The rest of its varint is zero.
	compactDone = 0
	// compactLease is a lease. The rest of its varint is its token minus the token of the batch's previous lease.
	compactLease = 1
	// compactRange is a range of sequence values. The rest of its varint is its first value minus the last value of the
	// batch's previous range. A second varint follows, with the range's last value minus its first.
	compactRange = 2
	// compactOther is any result that the other kinds do not cover, as AppendResult encodes it. The rest of the
	// operation's varint is how many leading bytes that encoding shares with the previous compactOther result. The
	// encoding's remaining bytes follow.
	compactOther = 3

	compactBits = 2
)

// storedResult encodes r for an idempotency key.
func storedResult(r Result, level int) string {
	if len(r.Batch) > 0 && level >= LevelTenants {
		return string(appendCompactBatch(make([]byte, 0, 512), r.Batch))
	}
	return string(AppendResult(make([]byte, 0, 128), stripDetails(r)))
}

// stripDetails returns r with each lease reduced to its resource and token, and each session to its ID. A retry gets
// the other fields from the state at that time.
func stripDetails(r Result) Result {
	r.Lease = lease.Lease{Resource: r.Lease.Resource, Token: r.Lease.Token}
	r.Session = lease.Session{ID: r.Session.ID}
	r.Batch = slices.Clone(r.Batch)
	for i := range r.Batch {
		r.Batch[i] = stripDetails(r.Batch[i])
	}
	return r
}

func appendCompactBatch(b []byte, results []Result) []byte {
	b = append(b, resultCompactBatch)
	var token, value lease.Token
	var other string
	for i := range results {
		switch r := &results[i]; {
		case r.Err != nil || r.Queued:
			encoded := string(AppendResult(make([]byte, 0, 256), *r))
			shared := packed.CommonPrefix(other, encoded)
			b = appendText(binary.AppendVarint(b, int64(shared)<<compactBits|compactOther), encoded[shared:])
			other = encoded
		case r.Lease.Token != 0:
			b = binary.AppendVarint(b, int64(r.Lease.Token-token)<<compactBits|compactLease)
			token = r.Lease.Token
		case r.Range.Last != 0:
			b = binary.AppendVarint(b, int64(r.Range.First-value)<<compactBits|compactRange)
			b = binary.AppendVarint(b, int64(r.Range.Last-r.Range.First))
			value = r.Range.Last
		default:
			b = append(b, compactDone)
		}
	}
	return b
}

// decodeStoredResult reverses storedResult. For a batch, the retry supplies the number of operations and their names.
func decodeStoredResult(stored string, level, operations int, nameAt func(int) string) (Result, error) {
	if !isCompactBatch(stored, level) {
		return DecodeResult([]byte(stored))
	}
	results := make([]Result, 0, operations)
	err := readCompactBatch(stored, nameAt, func(r Result) { results = append(results, r) })
	return Result{Batch: results}, err
}

// checkStoredResult validates a stored result from a snapshot.
func checkStoredResult(stored string, level int) error {
	if isCompactBatch(stored, level) {
		return readCompactBatch(stored, func(int) string { return "" }, func(Result) {})
	}
	_, err := DecodeResult([]byte(stored))
	return err
}

func isCompactBatch(stored string, level int) bool {
	return level >= LevelTenants && len(stored) > 1 && stored[0] == resultCompactBatch
}

func readCompactBatch(stored string, nameAt func(int) string, each func(Result)) error {
	r := reader{b: []byte(stored), off: 1}
	var token, value lease.Token
	var other string
	for i := 0; i < lease.MaxOperations && r.off < len(r.b); i++ {
		var result Result
		header := r.varint()
		switch n := header >> compactBits; header & (1<<compactBits - 1) {
		case compactDone:
			r.check(n == 0, "an empty result with a value")
		case compactLease:
			token += lease.Token(n)
			r.check(token >= 1 && token <= lease.MaxToken, "token out of range")
			result.Lease = lease.Lease{Resource: nameAt(i), Token: token}
		case compactRange:
			first := value + lease.Token(n)
			value = first + lease.Token(r.between(0, lease.MaxCount-1))
			r.check(first >= 1 && value <= lease.MaxToken, "sequence value out of range")
			result.Range = lease.Range{Name: nameAt(i), First: first, Last: value}
		case compactOther:
			result, other = r.otherResult(other, n)
		}
		each(result)
	}
	return r.finish()
}

// otherResult reads a result of the kind compactOther. Its encoding is the first shared bytes of previous, the encoding
// of the last such result, followed by bytes from the input. It returns the result and its whole encoding.
func (r *reader) otherResult(previous string, shared int64) (Result, string) {
	if shared < 0 || shared > int64(len(previous)) {
		r.fail("a result shares %d bytes with one of %d", shared, len(previous))
		return Result{}, ""
	}
	encoded := previous[:shared] + r.string(unlimited)
	result, err := DecodeResult([]byte(encoded))
	r.valid(err)
	shortest := (result.Err != nil || result.Queued) && packed.CommonPrefix(previous, encoded) == int(shared)
	r.check(shortest, "a result is not in its shortest form")
	return result, encoded
}
