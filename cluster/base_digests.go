package cluster

import (
	"cmp"
	"slices"
	"sync"
)

// keptDigests is the least number of recent digests (hashes of the state, one after each entry) that a node keeps for
// comparison with other nodes. That is over a second's worth at the highest rate of entries.
const keptDigests = 8192

// digestAt is a node's digest, a rolling hash of its applied entries and their effects, after the entry at index.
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

// reset forgets all recorded digests and records d, the digest of a snapshot that was just installed. The node has not
// applied the entries that the snapshot skipped, so it has no digests for them.
func (l *digestLog) reset(d digestAt) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.recent = append(l.recent[:0], d)
}

// compare compares another node's digest with this node's digest at the same index. If this node has passed that index
// without recording a digest, its entry there was internal to Raft, such as a no-op. The verdict is then that they
// differ, because the other node has applied a command at that index.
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
