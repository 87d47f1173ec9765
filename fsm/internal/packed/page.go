package packed

import (
	"encoding/binary"
	"slices"
	"strings"
)

// A page is split when it reaches either limit.
const (
	pageEntries = 128
	pageBytes   = 4 << 10
)

// page is a short sorted list of keys and values. Its data begins with the prefix that all keys share. Entries
// follow in order of insertion, each with two texts: the rest of the key (its suffix) and the value. A removed
// entry stays in data until the page is repacked.
type page struct {
	data      []byte
	slots     []slot // in key order
	prefixLen int
	live      int // bytes of data that are in use
}

type slot struct {
	head   uint32 // the key's first four bytes after the page's shared prefix, which decide most comparisons
	offset uint32
}

func headOf(suffix string) (head uint32) {
	if len(suffix) >= 4 {
		return binary.BigEndian.Uint32([]byte(suffix[:4]))
	}
	for i := range len(suffix) {
		head |= uint32(suffix[i]) << (24 - 8*i)
	}
	return head
}

func (p *page) prefix() string { return immutable(p.data[:p.prefixLen]) }

// entry returns the parts of entry i, and the bytes that it takes in data.
func (p *page) entry(i int) (suffix, value string, size int) {
	data := immutable(p.data[p.slots[i].offset:])
	suffix, rest := cutText(data)
	value, rest = cutText(rest)
	return suffix, value, len(data) - len(rest)
}

func (p *page) suffix(i int) string {
	suffix, _ := cutText(immutable(p.data[p.slots[i].offset:]))
	return suffix
}

func (p *page) appendKey(dst []byte, i int) []byte {
	return append(append(dst, p.prefix()...), p.suffix(i)...)
}

func (p *page) key(i int) string { return p.prefix() + p.suffix(i) }

// search returns the position of the first key that is not less than key.
func (p *page) search(key string) (i int, found bool) {
	if prefix := p.prefix(); len(key) < len(prefix) || key[:len(prefix)] != prefix {
		if key < prefix {
			return 0, false
		}
		return len(p.slots), false
	}
	key = key[p.prefixLen:]
	head := headOf(key)
	low := p.countBelow(uint64(head))
	if low == len(p.slots) || p.slots[low].head != head {
		return low, false
	}
	high := low + 1
	if high < len(p.slots) && p.slots[high].head == head {
		high = p.countBelow(uint64(head) + 1)
	}
	// The slots from low up to high begin with the same bytes (head) as the key. Bisect them by their whole suffixes,
	// but try the last slot first, because new keys are often the largest.
	for i := high - 1; low < high; i = (low + high) / 2 {
		switch suffix := p.suffix(i); {
		case suffix == key:
			return i, true
		case suffix < key:
			low = i + 1
		default:
			high = i
		}
	}
	return low, false
}

// endsBefore reports whether key has the page's prefix and follows its last key.
func (p *page) endsBefore(key string) bool {
	suffix, ok := strings.CutPrefix(key, p.prefix())
	return ok && len(p.slots) > 0 && p.suffix(len(p.slots)-1) < suffix
}

// countBelow counts the slots whose field head is less than head. It scans one slot per cache line, and then the slots
// of one line. Unlike in a binary search, no load waits for another and no branch depends on the data.
func (p *page) countBelow(head uint64) (n int) {
	const perLine = 8
	below := func(s slot) int { return int((uint64(s.head) - head) >> 63) }
	for i := perLine - 1; i < len(p.slots); i += perLine {
		n += perLine * below(p.slots[i])
	}
	for _, s := range p.slots[n:min(n+perLine-1, len(p.slots))] {
		n += below(s)
	}
	return n
}

// spare returns how many free bytes to leave in the page's data when it is reallocated. The last page of a map gets
// more, because it receives every write when keys ascend.
func (p *page) spare(last bool) int {
	if last {
		return pageBytes
	}
	return max(p.live/4, 256)
}

// insert adds an entry at position i. last says that this is the map's last page, which gets more spare space.
func (p *page) insert(i int, key string, value []byte, last bool) {
	shared := CommonPrefix(p.prefix(), key)
	size := textSize(len(key)-shared) + textSize(len(value))
	if shared < p.prefixLen || size > cap(p.data)-len(p.data) {
		p.repack(shared, size+p.spare(last))
	}
	p.slots = slices.Insert(p.slots, i, p.write(key[shared:], value))
}

// write appends an entry to data.
func (p *page) write(suffix string, value []byte) slot {
	offset := len(p.data)
	p.data = appendText(appendText(p.data, []byte(suffix)), value)
	p.live += len(p.data) - offset
	return slot{headOf(suffix), uint32(offset)}
}

// remove deletes entry i and returns its value.
func (p *page) remove(i int) string {
	_, value, size := p.entry(i)
	p.live -= size
	p.slots = slices.Delete(p.slots, i, i+1)
	return value
}

// shrink frees the space of removed entries once they take about half of the page. last says that this is the map's
// last page, which may keep more spare space.
func (p *page) shrink(last bool) {
	if cap(p.data) > p.live+4*p.spare(last) {
		*p = p.slice(0, len(p.slots))
	}
}

// extendPrefix makes the page's shared prefix as long as possible, so that the first bytes of the suffixes tell the
// keys apart. The page must not be empty.
func (p *page) extendPrefix() {
	if n := CommonPrefix(p.suffix(0), p.suffix(len(p.slots)-1)); n > 0 {
		p.repack(p.prefixLen+n, p.spare(false))
	}
}

// slice copies a range of entries to a page with the longest possible prefix and no spare space.
func (p *page) slice(from, to int) page {
	if from == to {
		return page{}
	}
	part := page{data: p.data, slots: slices.Clone(p.slots[from:to]), prefixLen: p.prefixLen, live: p.prefixLen}
	for i := range part.slots {
		_, _, size := part.entry(i)
		part.live += size
	}
	part.repack(p.prefixLen+CommonPrefix(p.suffix(from), p.suffix(to-1)), 0)
	return part
}

// repack moves the entries to new data with room for spare more bytes. All keys must share prefixLen bytes.
func (p *page) repack(prefixLen, spare int) {
	old := *p
	moved := prefixLen - old.prefixLen // the bytes that move from each suffix to the prefix
	p.data = slices.Grow([]byte(nil), old.live+moved-moved*len(p.slots)+spare)
	if moved == 0 && old.live == len(old.data) {
		p.data = append(p.data, old.data...)
		return
	}
	kept := min(prefixLen, old.prefixLen)
	p.data = append(p.data, old.data[:kept]...)
	if moved > 0 {
		p.data = append(p.data, old.suffix(0)[:moved]...)
	}
	for i, at := range p.slots {
		suffix, value, size := old.entry(i)
		if moved == 0 {
			p.slots[i].offset = uint32(len(p.data))
			p.data = append(p.data, old.data[at.offset:][:size]...)
		} else {
			p.slots[i] = p.write(old.prefix()[kept:]+suffix[max(moved, 0):], []byte(value))
		}
	}
	p.prefixLen, p.live = prefixLen, len(p.data)
}

func (p *page) full() bool {
	return len(p.slots) >= pageEntries || p.live >= pageBytes && len(p.slots) > 1
}

// fullness is how close the page is to a split, in percent.
func (p *page) fullness() int { return max(100*len(p.slots)/pageEntries, p.live/(pageBytes/100)) }

// CommonPrefix returns the number of leading bytes that a and b share.
func CommonPrefix(a, b string) (n int) {
	for n < len(a) && n < len(b) && a[n] == b[n] {
		n++
	}
	return n
}
