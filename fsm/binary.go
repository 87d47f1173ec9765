package fsm

import (
	"encoding/binary"
	"fmt"
	"math"
	"time"

	"github.com/highwater/highwater/lease"
)

// The primitives of all formats: bytes, varints as in encoding/binary (zig-zag if signed), and strings and lists with a
// length prefix. Each value has exactly one encoding.

func appendBool(dst []byte, v bool) []byte {
	if v {
		return append(dst, 1)
	}
	return append(dst, 0)
}

func appendText[T ~string | ~[]byte](dst []byte, s T) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(s))), s...)
}

// reader decodes a byte slice. After the first error every read returns zero, so callers check only once, with finish.
type reader struct {
	b    []byte
	off  int
	text string // a copy of b from its first string onward; decoded strings are slices of it, to save allocations
	err  error
}

// fail records an error with the current offset, unless there is one already.
func (r *reader) fail(format string, args ...any) {
	if r.err == nil {
		r.err = fmt.Errorf("byte %d: %w", r.off, fmt.Errorf(format, args...))
	}
	r.off = len(r.b)
}

// finish returns the first error. Unread bytes are an error too.
func (r *reader) finish() error {
	if r.off != len(r.b) {
		r.fail("%d bytes too many", len(r.b)-r.off)
	}
	return r.err
}

func (r *reader) byte() byte {
	b := r.take(1)
	if len(b) == 0 {
		return 0
	}
	return b[0]
}

func (r *reader) bool() bool {
	v := r.byte()
	if v > 1 {
		r.fail("must be 0 or 1, not %d", v)
	}
	return v == 1
}

func (r *reader) uint64() uint64 {
	b := r.take(8)
	if len(b) < 8 {
		return 0
	}
	return binary.LittleEndian.Uint64(b)
}

func (r *reader) uvarint() uint64 {
	if r.off < len(r.b) && r.b[r.off] < 0x80 { // most numbers take one byte
		r.off++
		return uint64(r.b[r.off-1])
	}
	v, n := binary.Uvarint(r.b[r.off:])
	// Reject a number whose last byte is zero, because it has a shorter encoding.
	if n <= 0 || n > 1 && r.b[r.off+n-1] == 0 {
		r.fail("not a number, or not in its shortest form")
		return 0
	}
	r.off += n
	return v
}

func (r *reader) varint() int64 {
	u := r.uvarint()
	return int64(u>>1) ^ -int64(u&1)
}

// between reads a number that must be from low to high.
func (r *reader) between(low, high int64) int64 {
	v := r.varint()
	if v < low || v > high {
		r.fail("must be from %d to %d, not %d", low, high, v)
		return 0
	}
	return v
}

// unlimited is the limit of strings and lists that only the input's size bounds.
const unlimited = math.MaxInt

// count reads a length that must exceed neither limit nor the remaining input.
func (r *reader) count(limit int) int {
	n := r.uvarint()
	if left := min(limit, len(r.b)-r.off); n > uint64(left) {
		r.fail("a length of %d exceeds the maximum of %d", n, left)
		return 0
	}
	return int(n)
}

// elements reads the length of a list whose elements take at least size bytes each. Checking it against the remaining
// input keeps a corrupt length from causing a huge allocation.
func (r *reader) elements(size int) int {
	n := r.uvarint()
	if left := (len(r.b) - r.off) / size; n > uint64(left) {
		r.fail("a list of %d exceeds the maximum of %d", n, left)
		return 0
	}
	return int(n)
}

// makeList returns a list of n zero values, or nil if n is zero.
func makeList[T any](n int) []T {
	if n == 0 {
		return nil
	}
	return make([]T, n)
}

// readList calls read for each of n elements.
func readList[T any](n int, read func() T) []T {
	all := makeList[T](n)
	for i := range all {
		all[i] = read()
	}
	return all
}

// take returns the next n bytes, which alias the input.
func (r *reader) take(n int) []byte {
	if n > len(r.b)-r.off {
		r.fail("%d bytes are missing", n-(len(r.b)-r.off))
		return nil
	}
	r.off += n
	return r.b[r.off-n : r.off]
}

// string reads a string of at most limit bytes.
func (r *reader) string(limit int) string {
	n := r.count(limit)
	if n == 0 {
		return ""
	}
	if r.text == "" {
		r.text = string(r.b[r.off:])
	}
	start := len(r.text) - (len(r.b) - r.off)
	r.off += n
	return r.text[start : start+n]
}

// bytes is like string, but returns a new slice, or nil if it is empty.
func (r *reader) bytes(limit int) []byte {
	return append([]byte(nil), r.take(r.count(limit))...)
}

func (r *reader) upTo(limit uint64) uint64 {
	n := r.uvarint()
	if n > limit {
		r.fail("must be at most %d, not %d", limit, n)
	}
	return n
}

// valid records err as the reader's error, unless err is nil.
func (r *reader) valid(err error) {
	if r.err == nil && err != nil {
		r.fail("%w", err)
	}
}

func (r *reader) check(ok bool, format string, args ...any) {
	if !ok {
		r.fail(format, args...)
	}
}

// writer appends encoded values. Its methods mirror those of reader.
type writer []byte

func (w writer) byte(b byte) writer                { return append(w, b) }
func (w writer) bool(v bool) writer                { return appendBool(w, v) }
func (w writer) text(s string) writer              { return appendText(w, s) }
func (w writer) duration(d time.Duration) writer   { return w.int(int64(d)) }
func (w writer) time(t time.Time) writer           { return w.int(t.UnixMilli()) }
func (w writer) raw(b []byte) writer               { return append(w, b...) }
func (w writer) int(n int64) writer                { return binary.AppendVarint(w, n) }
func (w writer) uint(n uint64) writer              { return binary.AppendUvarint(w, n) }
func (w writer) uint64(n uint64) writer            { return binary.LittleEndian.AppendUint64(w, n) }
func (w writer) token(t lease.Token) writer        { return w.int(int64(t)) }
func (w writer) bytes(b []byte, limit int) writer  { return w.length(len(b), limit).raw(b) }
func (w writer) string(s string, limit int) writer { return append(w.length(len(s), limit), s...) }
func (w writer) resources(names []string) writer   { return w.names(names, lease.MaxResources) }
func (w writer) name(s string) writer              { return w.string(s, lease.MaxName) }

func (w writer) length(n, limit int) writer {
	if n > limit {
		panic(fmt.Sprintf("fsm: a length of %d exceeds the maximum of %d: the request was not checked", n, limit))
	}
	return w.uint(uint64(n))
}
