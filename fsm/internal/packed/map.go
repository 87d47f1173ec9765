package packed

import (
	"iter"
	"slices"
)

// Map is a copy-on-write B+ tree, ordered by the bytes of its keys. The zero value is empty. After a Map is
// copied, only one of the two may be used; see Freeze.
type Map struct {
	MapView
	// epoch counts the calls of Freeze. A node from an earlier epoch may be shared with a view that Freeze has
	// returned, and must be copied before it is changed.
	epoch uint64
}

// MapView reads a Map.
type MapView struct{ root *node }

// node is a leaf if it has no children. Otherwise, key i is the lower bound of child i+1.
type node struct {
	page
	children []*node
	count    int // entries in the leaves
	epoch    uint64
}

func (n *node) childFor(key string) int {
	i, found := n.search(key)
	if found {
		i++
	}
	return i
}

func (n *node) lastLeaf() *node {
	for n.children != nil {
		n = n.children[len(n.children)-1]
	}
	return n
}

// Len returns the number of entries.
func (v MapView) Len() int {
	if v.root == nil {
		return 0
	}
	return v.root.count
}

// Get returns the value of key.
func (v MapView) Get(key string) (Record, bool) {
	if v.Len() == 0 {
		return "", false
	}
	n := v.root
	for n.children != nil {
		n = n.children[n.childFor(key)]
	}
	i, found := n.search(key)
	if !found {
		return "", false
	}
	_, value, _ := n.entry(i)
	return Record(value), true
}

// Rank returns the number of keys that are less than key.
func (v MapView) Rank(key string) (rank int) {
	if v.Len() == 0 {
		return 0
	}
	n := v.root
	for n.children != nil {
		i := n.childFor(key)
		for _, child := range n.children[:i] {
			rank += child.count
		}
		n = n.children[i]
	}
	i, _ := n.search(key)
	return rank + i
}

// AppendMin appends the smallest key to dst. The map must not be empty.
func (v MapView) AppendMin(dst []byte) []byte {
	n := v.root
	for n.children != nil {
		n = n.children[0]
	}
	return n.appendKey(dst, 0)
}

// AppendMax appends the largest key to dst. The map must not be empty.
func (v MapView) AppendMax(dst []byte) []byte {
	n := v.root.lastLeaf()
	return n.appendKey(dst, len(n.slots)-1)
}

// From iterates in order over the entries whose keys are at least from. Each key is valid only until the next
// entry is yielded. The map must not change meanwhile.
func (v MapView) From(from string) iter.Seq2[[]byte, Record] {
	return func(yield func([]byte, Record) bool) {
		if v.Len() > 0 {
			v.root.ascend(from, make([]byte, 0, 64), yield)
		}
	}
}

func (n *node) ascend(from string, key []byte, yield func([]byte, Record) bool) bool {
	if n.children != nil {
		for _, child := range n.children[n.childFor(from):] {
			if !child.ascend(from, key, yield) {
				return false
			}
		}
		return true
	}
	key = append(key, n.prefix()...)
	for i, _ := n.search(from); i < len(n.slots); i++ {
		suffix, value, _ := n.entry(i)
		if key = append(key[:n.prefixLen], suffix...); !yield(key, Record(value)) {
			return false
		}
	}
	return true
}

// Freeze returns a view that later writes do not change. It takes constant time, and counts as a write.
func (m *Map) Freeze() MapView {
	m.epoch++
	return m.MapView
}

// own makes the node at *at safe to change, and returns it. If a view from Freeze may share the node, own first
// replaces it with a copy. The copy can share the buffer of keys and values, because that buffer is only appended to.
func (m *Map) own(at **node) *node {
	if (*at).epoch != m.epoch {
		*at = (*at).clone(m.epoch)
	}
	return *at
}

func (n *node) clone(epoch uint64) *node {
	c := *n
	c.slots, c.children, c.epoch = slices.Clone(n.slots), slices.Clone(n.children), epoch
	return &c
}

// Set stores a copy of key and value, and returns the value that it replaced.
func (m *Map) Set(key string, value []byte) (old Record, replaced bool) {
	if m.root == nil {
		m.root = &node{epoch: m.epoch}
	}
	if m.tryAppend(key, value) {
		return "", false
	}
	old, replaced = m.set(m.own(&m.root), key, value, true)
	if m.root.full() {
		m.addLevel()
		m.root.split(0, true)
	}
	return old, replaced
}

// tryAppend is the fast path for ascending keys. It stores a new largest key if that needs no copy or split.
func (m *Map) tryAppend(key string, value []byte) bool {
	leaf, size := m.root.lastLeaf(), textSize(len(key))+textSize(len(value))
	fits := len(leaf.slots)+1 < pageEntries && leaf.live+size < pageBytes && len(leaf.data)+size <= cap(leaf.data)
	if !fits || leaf.epoch != m.epoch || !leaf.endsBefore(key) {
		return false
	}
	leaf.slots = append(leaf.slots, leaf.write(key[leaf.prefixLen:], value))
	leaf.count++
	for n := m.root; n != leaf; n = n.children[len(n.children)-1] {
		// The ancestors can be changed in place: no view from Freeze shares the leaf, so none shares its ancestors.
		n.count++
	}
	return true
}

// set stores an entry below n. last reports that n is the last node of its level.
func (m *Map) set(n *node, key string, value []byte, last bool) (old Record, replaced bool) {
	if n.children == nil {
		var i int
		if i, replaced = n.search(key); replaced {
			old = Record(n.remove(i))
		}
		n.insert(i, key, value, last)
	} else {
		i := n.childFor(key)
		child, last := m.own(&n.children[i]), last && i == len(n.slots)
		old, replaced = m.set(child, key, value, last)
		if child.full() {
			n.split(i, last)
		}
	}
	if !replaced {
		n.count++
	}
	return old, replaced
}

// addLevel makes the root the only child of a new root.
func (m *Map) addLevel() {
	m.root = &node{children: []*node{m.root}, count: m.root.count, epoch: m.epoch}
}

// addChild inserts a child with its lower bound after child i.
func (n *node) addChild(i int, bound string, child *node) {
	n.insert(i, bound, nil, false)
	n.extendPrefix()
	n.children = slices.Insert(n.children, i+1, child)
}

// split divides child i, which must not be shared with a view that Freeze has returned. If last is set, the child is
// the rightmost node of its level. It is then divided near its end, so that ascending keys leave nearly full nodes
// behind.
func (n *node) split(i int, last bool) {
	left, right := n.children[i], &node{epoch: n.epoch}
	size := len(left.slots)
	at := size / 2
	if last {
		at = size * 7 / 8
	}
	n.addChild(i, left.key(at), right)
	if left.children == nil {
		right.page, right.count = left.slice(at, size), size-at
	} else {
		right.page, right.children = left.slice(at+1, size), slices.Clone(left.children[at+1:])
		left.children = slices.Clone(left.children[:at+1])
		for _, child := range right.children {
			right.count += child.count
		}
	}
	left.page = left.slice(0, at)
	left.count -= right.count
}

// Delete removes key and returns its value.
func (m *Map) Delete(key string) (old Record, found bool) {
	if m.Len() == 0 {
		return "", false
	}
	old, found = m.delete(m.own(&m.root), key, true)
	for len(m.root.children) == 1 {
		m.root = m.root.children[0]
	}
	return old, found
}

func (m *Map) delete(n *node, key string, last bool) (old Record, found bool) {
	var i int
	if n.children == nil {
		if i, found = n.search(key); found {
			old = Record(n.remove(i))
			n.shrink(last)
		}
	} else {
		i = n.childFor(key)
		if old, found = m.delete(m.own(&n.children[i]), key, last && i == len(n.slots)); found {
			m.rebalance(n, i)
		}
	}
	if found {
		n.count--
	}
	return old, found
}

// rebalance removes child i if it is empty, or merges it with a neighbour if both are small.
func (m *Map) rebalance(n *node, i int) {
	bound := max(i-1, 0) // the index of the key that separates child i from its neighbour
	switch child := n.children[i]; {
	case len(n.children) == 1: // an only child stays; if it is empty, n is empty too, and n's parent removes n
	case child.count == 0:
		n.remove(bound)
		n.children = slices.Delete(n.children, i, i+1)
	case child.fullness() < 25 && n.children[bound].fullness()+n.children[bound+1].fullness() < 75:
		m.own(&n.children[bound]).absorb(n.key(bound), n.children[bound+1])
		n.remove(bound)
		n.children = slices.Delete(n.children, bound+1, bound+2)
	}
}

// absorb appends the contents of n's right neighbour, whose lower bound is given.
func (n *node) absorb(bound string, right *node) {
	if n.children != nil {
		n.insert(len(n.slots), bound, nil, false)
		n.children = append(n.children, right.children...)
	}
	for i := range right.slots {
		_, value, _ := right.entry(i)
		n.insert(len(n.slots), right.key(i), []byte(value), false)
	}
	n.count += right.count
}
