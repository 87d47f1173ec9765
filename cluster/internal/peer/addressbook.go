package peer

import (
	"cmp"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/member"
)

// AddressBook chooses where to dial each member. The configured address, the one that the member announced
// and the one in --initial-cluster can each be outdated, so they are tried in turn. The handshake makes a
// wrong guess harmless.
type AddressBook struct {
	initial member.List

	mu        sync.Mutex
	announced map[raft.ServerID]string
	routes    map[raft.ServerID]route
}

// route has the address at which to dial a member next. It is valid while the configured address stays the same.
type route struct{ configured, addr string }

// Announced returns the address that a node has announced, or that its followers have reported for it, or "".
func (b *AddressBook) Announced(id raft.ServerID) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.announced[id]
}

// Learn records an address of a node.
func (b *AddressBook) Learn(id raft.ServerID, addr string) { b.announce(id, addr, nil) }

// announce records the address that a node gave in a handshake. If that is the configured address, it does not replace
// an address that was announced earlier: a node and a copy of it connect alternately, and the leader must see the
// second address to detect the copy.
func (b *AddressBook) announce(id raft.ServerID, addr string, members member.List) {
	m, _ := members.Find(member.NodeID(id))
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.announced[id] == "" || m.ServerID() != id || m.ClusterAddr != addr {
		b.announced[id] = addr
	}
}

// Forget discards a node's announced address if it is still addr. A newer address stays, because the node may not
// announce it again.
func (b *AddressBook) Forget(id raft.ServerID, addr string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.announced[id] == addr {
		delete(b.announced, id)
	}
}

func (b *AddressBook) pick(id raft.ServerID, configured string) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	if r := b.routes[id]; r.configured == configured {
		return r.addr
	}
	return configured
}

// dialed records the result of dialing addr. After a failure, pick returns the next candidate.
func (b *AddressBook) dialed(id raft.ServerID, configured, addr string, reached bool) {
	if !reached && b.pick(id, configured) != addr {
		return // a concurrent dial has already switched to the next address
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if !reached {
		candidates := []string{configured, cmp.Or(b.announced[id], configured)}
		if m, ok := b.initial.Find(member.NodeID(id)); ok {
			candidates = append(candidates, m.ClusterAddr)
		}
		candidates = slices.Compact(candidates)
		addr = candidates[(slices.Index(candidates, addr)+1)%len(candidates)]
	}
	b.routes[id] = route{configured, addr}
}
