package cluster

import (
	"context"
	"net"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/cluster/internal/task"
)

// nameServer resolves the names of one node's peers.
type nameServer struct {
	fault    atomic.Pointer[lookupFault] // nil while it works
	repaired task.Broadcast
}

type lookupFault struct {
	after    time.Duration
	notFound bool
}

// lookup implements hooks.lookup. A pending one succeeds at the repair, as a resolver's retransmission would.
func (d *nameServer) lookup(ctx context.Context, host string) ([]string, error) {
	if repaired, f := d.repaired.Listen(), d.fault.Load(); f != nil {
		select {
		case <-repaired:
		case <-time.After(f.after):
			return nil, &net.DNSError{Err: "injected failure", Name: host, IsNotFound: f.notFound}
		case <-ctx.Done():
			return nil, &net.DNSError{Err: "i/o timeout", Name: host, IsTimeout: true}
		}
	}
	return []string{"127.0.0.1"}, nil
}

// faultDNS makes the lookups of one node, or of all, fail or hang.
func (s *search) faultDNS(one *slot) func() {
	slots := pick(s.dice, s.slots, []*slot{one})
	f := &lookupFault{pick(s.dice, 0, 5*time.Second, time.Hour), s.dice.chance(0.5)}
	s.note("  lookups of %d nodes fail after %v", len(slots), f.after)
	for _, slot := range slots {
		slot.dns.fault.Store(f)
	}
	return func() { repairDNS(slots) }
}

func repairDNS(slots []*slot) {
	for _, slot := range slots {
		slot.dns.fault.Store(nil)
		slot.dns.repaired.Notify()
	}
}
