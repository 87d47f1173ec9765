package packed

import "strings"

// Builder fills a new Map. It accepts keys in any order, but is fastest if they ascend: it collects the largest
// keys in a reused page, and then allocates each leaf once, at its final size. The zero value is empty.
type Builder struct {
	built Map
	tail  page // the largest keys so far, which follow all keys in built; stored in full, without a shared prefix
}

// Add stores a copy of key and value. It reports false for a duplicate key, whose value is then unspecified.
func (b *Builder) Add(key string, value []byte) bool {
	i := len(b.tail.slots)
	if i > 0 && !b.tail.endsBefore(key) {
		if key < b.tail.suffix(0) {
			_, replaced := b.built.Set(key, value)
			return !replaced
		}
		var found bool
		if i, found = b.tail.search(key); found {
			return false
		}
	}
	b.tail.insert(i, key, value, true)
	if b.tail.full() {
		// The page that collects the largest keys is full, so move all but its last key to a new leaf. The last key
		// stays, so that a later Add can tell whether its key belongs in this page or in the tree.
		last := len(b.tail.slots) - 1
		b.built.appendLeaf(b.tail.slice(0, last))
		key, value, _ := b.tail.entry(last)
		key, value = strings.Clone(key), strings.Clone(value)
		// Reuse the page's memory. That is safe because the key and the value were cloned, so no string refers to it.
		b.tail = page{data: b.tail.data[:0], slots: b.tail.slots[:0]}
		b.tail.insert(0, key, []byte(value), true)
	}
	return true
}

// Map returns the result. The Builder must not be used afterwards.
func (b *Builder) Map() Map {
	if len(b.tail.slots) > 0 {
		b.built.appendLeaf(b.tail.slice(0, len(b.tail.slots)))
	}
	return b.built
}

// appendLeaf adds p as the map's last leaf. The keys of p must follow all of the map's keys, and [Map.Freeze] must
// never have been called on the map.
func (m *Map) appendLeaf(p page) {
	leaf := &node{page: p, count: len(p.slots)}
	if m.root == nil {
		m.root = leaf
		return
	}
	if m.root.children == nil {
		m.addLevel()
	}
	m.root.appendLeaf(leaf)
	if m.root.full() {
		m.addLevel()
		m.root.split(0, true)
	}
}

func (n *node) appendLeaf(leaf *node) {
	n.count += leaf.count
	i := len(n.slots)
	child := n.children[i]
	if child.children == nil {
		n.addChild(i, leaf.key(0), leaf)
		return
	}
	child.appendLeaf(leaf)
	if child.full() {
		n.split(i, true)
	}
}
