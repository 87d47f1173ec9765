package cluster

import (
	"cmp"
	"slices"
	"sync"
)

// keptDigests is the least number of recent digests that a node keeps: over a second's worth at full rate.
const keptDigests = 8192

// digestAt is a state's digest after the entry at index.
type digestAt struct{ index, digest uint64 }

// verdict is the result of comparing another node's digest with this node's.
type verdict int

const (
	verdictAgrees verdict = iota
	verdictDiffers
	verdictAhead   // this node has not applied that entry yet
	verdictUnknown // this node no longer has that digest, or never had it
)

// digestLog holds this node's recent digests, by rising index.
type digestLog struct {
	mu     sync.Mutex
	recent []digestAt
}

// add records the digest after an entry.
func (l *digestLog) add(d digestAt) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.recent) == 2*keptDigests {
		l.recent = slices.Delete(l.recent, 0, keptDigests)
	}
	l.recent = append(l.recent, d)
}

// reset replaces the recorded digests with that of an installed snapshot, because the entries in between were skipped.
func (l *digestLog) reset(d digestAt) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.recent = append(l.recent[:0], d)
}

// compare compares another node's digest with this node's digest at the same index. Raft's own entries have no digest.
// If the other node reports a digest at such an index, the verdict is that they differ: that node has applied an entry
// that this node has not.
func (l *digestLog) compare(other digestAt) verdict {
	l.mu.Lock()
	defer l.mu.Unlock()
	at, found := slices.BinarySearchFunc(l.recent, other, func(a, b digestAt) int { return cmp.Compare(a.index, b.index) })
	switch {
	case at == len(l.recent):
		return verdictAhead
	case at == 0 && !found:
		return verdictUnknown
	case l.recent[at] == other:
		return verdictAgrees
	}
	return verdictDiffers
}

func (n *baseLayer) digest() digestAt {
	info := n.machine.Info()
	return digestAt{info.Index, info.Digest}
}
