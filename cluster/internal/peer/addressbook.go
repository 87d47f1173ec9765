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

// route is the choice of where to dial a member next, addr. The choice is valid only while the member's address in the
// Raft configuration still equals configured.
type route struct{ configured, addr string }

// Announced returns the address that a node has announced, or that its followers have reported for it, or "".
func (b *AddressBook) Announced(id raft.ServerID) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.announced[id]
}

// Learn records an address of a node.
func (b *AddressBook) Learn(id raft.ServerID, addr string) { b.announce(id, addr, nil) }

// announce records the address that a node gave in a handshake, with one exception: a member's configured address does
// not replace a different address that was announced earlier. If a second process runs on a copy of the member's data
// directory, the two connect alternately. The leader must see the copy's address to detect it.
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
