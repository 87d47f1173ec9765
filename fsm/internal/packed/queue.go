package packed

import (
	"iter"
	"slices"
	"sort"
	"strings"

	"github.com/klauspost/compress/s2"
)

// chunkBytes is the size of a chunk before compression. Reading one record decompresses its whole chunk.
const chunkBytes = 8 << 10

// Queue is a first-in, first-out list of records. All but the oldest and newest few are compressed. The zero
// value is empty. After a Queue is copied, only one of the two may be used; see Freeze.
type Queue struct {
	QueueView
	scratch []byte
}

// QueueView reads a Queue.
type QueueView struct {
	// The records are in three parts, oldest first: head, the compressed chunks, and tail. Within each part, every
	// record is prefixed with its length.
	head   string
	chunks []chunk
	tail   []byte
	count  int
}

type chunk struct {
	first Record // not compressed, for searching
	rest  []byte
}

func (c chunk) decompress() string {
	records, err := s2.Decode(nil, c.rest)
	if err != nil {
		panic("packed: corrupt chunk in memory: " + err.Error())
	}
	return immutable(records)
}

// Len returns the number of records.
func (v *QueueView) Len() int { return v.count }

// Freeze returns a view that later writes do not change. It copies only the list of chunks. It does not modify q, so it
// may run concurrently with reads.
func (q *Queue) Freeze() QueueView {
	v := q.QueueView
	v.chunks = slices.Clone(v.chunks)
	return v
}

// Push appends a copy of record.
func (q *Queue) Push(record []byte) {
	if len(q.tail) > 0 && len(q.tail)+textSize(len(record)) > chunkBytes {
		first, rest := cutText(immutable(q.tail))
		//lint:ignore SA1019 S2 comes with a module that the binary has anyway, and its output never leaves memory.
		q.scratch = s2.Encode(q.scratch[:cap(q.scratch)], q.tail[len(q.tail)-len(rest):])
		q.chunks = append(q.chunks, chunk{Record(strings.Clone(first)), slices.Clone(q.scratch)})
		q.tail = make([]byte, 0, chunkBytes)
	}
	q.tail = appendText(q.tail, record)
	q.count++
}

// Pop removes and returns the oldest record. The queue must not be empty.
func (q *Queue) Pop() Record {
	q.count--
	if q.head == "" && len(q.chunks) > 0 {
		oldest := q.chunks[0]
		q.chunks[0] = chunk{}
		q.head, q.chunks = oldest.decompress(), q.chunks[1:]
		return oldest.first
	}
	if q.head == "" {
		q.head, q.tail = immutable(q.tail), nil
	}
	record, rest := cutText(q.head)
	q.head = rest
	return Record(record)
}

// All iterates over the records, oldest first.
func (v *QueueView) All() iter.Seq[Record] { return v.From(func(Record) bool { return true }) }

// From iterates from the first record for which reached is true. As in sort.Search, reached must also be true for
// all later records.
func (v *QueueView) From(reached func(Record) bool) iter.Seq[Record] {
	return func(yield func(Record) bool) {
		started := false
		visit := func(r Record) bool {
			started = started || reached(r)
			return !started || yield(r)
		}
		head, chunks := v.skip(reached)
		if !visitAll(head, visit) {
			return
		}
		for _, c := range chunks {
			if !visit(c.first) || !visitAll(c.decompress(), visit) {
				return
			}
		}
		visitAll(immutable(v.tail), visit)
	}
}

// skip narrows a search for the first record that satisfies reached. It returns the head and the compressed chunks that
// the search must read before the uncompressed tail. It omits the head and the leading chunks if all their records come
// before the record that is sought.
func (v *QueueView) skip(reached func(Record) bool) (head string, chunks []chunk) {
	if len(v.tail) > 0 {
		if first, _ := cutText(immutable(v.tail)); !reached(Record(first)) {
			return "", nil
		}
	}
	if i := sort.Search(len(v.chunks), func(i int) bool { return reached(v.chunks[i].first) }); i > 0 {
		return "", v.chunks[i-1:]
	}
	return v.head, v.chunks
}

func visitAll(records string, visit func(Record) bool) bool {
	for records != "" {
		var record string
		if record, records = cutText(records); !visit(Record(record)) {
			return false
		}
	}
	return true
}
