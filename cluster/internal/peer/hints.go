package peer

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/cluster/internal/task"
)

// A member that keeps its name but gets another IP address, as a replaced pod does, stays at the old one in DNS caches.
// A hint is a guess at the new one: the address from which it last called, or at which another member last reached it.
//
// Behind NAT or a proxy, hints are wrong. So no dial tries one, or waits for one. The Locator queries it in the
// background, and only while the member does not respond where it is known. If the member responds there, the hint
// becomes its last address in the resolver, which still prefers DNS.

const (
	// hintInterval is how often the Locator looks for hints to check. It checks each one once in a PollInterval.
	hintInterval = PollInterval / 10
	// rivalSilence is how long a process must not have called before another with its identity is followed. One that
	// runs polls twice in that time, so a copy of a data directory does not displace an original that still calls.
	rivalSilence = 2 * PollInterval
)

// hints are the guesses for one host:port.
type hints struct {
	byIP map[string]hintTimes

	run      string    // of the process that last called with this name
	calledAt time.Time // by that process
	rivalAt  time.Time // when another process last did
}

type hintTimes struct{ heardAt, checkedAt time.Time }

// add ignores an address that cannot be another machine's, such as that of a proxy on loopback.
func (h *hints) add(text string) {
	ip, err := netip.ParseAddr(text)
	if err != nil || !ip.IsGlobalUnicast() {
		return
	}
	if h.byIP == nil {
		h.byIP = map[string]hintTimes{}
	}
	for old, known := range h.byIP {
		if time.Since(known.heardAt) > RecentContact {
			delete(h.byIP, old)
		}
	}
	h.byIP[text] = hintTimes{time.Now(), h.byIP[text].checkedAt}
}

// hasRival reports whether a process other than run has recently called with this name.
func (h *hints) hasRival(run string) bool {
	if run == h.run {
		return time.Since(h.rivalAt) < rivalSilence
	}
	return time.Since(h.calledAt) < rivalSilence
}

// calledBy records a call from a node of this cluster.
func (r *resolver) calledBy(caller Status, from net.Addr) {
	ip, _, _ := net.SplitHostPort(from.String())
	r.mu.Lock()
	defer r.mu.Unlock()
	n := r.names[caller.ClusterAddr]
	if n == nil {
		return
	}
	h := &n.hints
	if caller.Run != h.run {
		h.run, h.rivalAt = caller.Run, h.calledAt
	}
	h.calledAt = time.Now()
	h.add(ip)
}

// told records where another member last reached the rest.
func (r *resolver) told(lastIPs map[string]string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for addr, ip := range lastIPs {
		if n := r.names[addr]; n != nil {
			n.hints.add(ip)
		}
	}
}

// dueHints returns the IP addresses to check now for a host:port. It leaves out those that dials try anyway.
func (r *resolver) dueHints(addr string) (ips []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := r.names[addr]
	if n == nil || n.hints.hasRival(n.hints.run) {
		return nil
	}
	for ip, h := range n.hints.byIP {
		known := ip == n.reached || slices.Contains(n.ips, ip)
		if !known && time.Since(h.heardAt) <= RecentContact && time.Since(h.checkedAt) >= PollInterval {
			n.hints.byIP[ip] = hintTimes{h.heardAt, time.Now()}
			ips = append(ips, ip)
		}
	}
	return ips
}

// adopt makes a hint at which the process run responded the last address of a host:port, and reports whether it did.
func (r *resolver) adopt(addr, ip, run string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := r.names[addr]
	if n == nil || n.reached == ip || n.hints.hasRival(run) {
		return false
	}
	n.reached = ip
	r.moved.Notify()
	_, port, _ := net.SplitHostPort(addr)
	if a := n.adoption; a != nil {
		a.at = target{net.JoinHostPort(ip, port), true}
		close(a.done)
		n.adoption = nil
	}
	return true
}

// adoption passes an adopted hint to the dials in progress, which would otherwise wait for the old address to time out.
type adoption struct {
	done chan struct{}
	at   target // set before done is closed
}

// nextAdoption returns one that never happens if addr is not a name that has been dialed.
func (r *resolver) nextAdoption(addr string) *adoption {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := r.names[addr]
	if n == nil {
		return &adoption{}
	}
	if n.adoption == nil {
		n.adoption = &adoption{done: make(chan struct{})}
	}
	return n.adoption
}

// followHints checks the hints for missing members until ctx is done.
func (l *Locator) followHints(ctx context.Context) {
	var checks sync.WaitGroup
	defer checks.Wait()
	for task.Sleep(ctx, hintInterval) {
		for _, m := range l.monitor.missing() {
			for _, ip := range l.network.resolver.dueHints(m.ClusterAddr) {
				checks.Go(func() { l.network.checkHint(ctx, m.ServerID(), m.ClusterAddr, ip) })
			}
		}
	}
}

// checkHint adopts a hint if the member responds there. The query names no server, so that whichever node has the
// address neither refuses it nor takes it for a sign of split brain.
//
// A member that follows no hints itself must wait for DNS. Otherwise it would be ready while others of its release cannot
// reach it, and a rollback would go on to restart the last node that can.
func (n *Network) checkHint(ctx context.Context, id raft.ServerID, addr, ip string) {
	ctx, cancel := context.WithTimeout(ctx, PollInterval)
	defer cancel()
	_, port, _ := net.SplitHostPort(addr)
	conn, w, err := n.connect(ctx, kindStatus, Hello{}, addr, target{net.JoinHostPort(ip, port), true})
	if err != nil {
		return
	}
	conn.Close()
	if w.LastIPs == nil {
		return
	}
	confirmed := w.ServerID == id && w.ClusterID == n.cfg.Identity().ClusterID && w.ClusterAddr == addr
	if confirmed && n.resolver.adopt(addr, ip, w.Run) {
		n.cfg.Logger.Info("a member responds at an address that DNS does not have",
			"node", member.NodeID(id), "name", addr, "ip", ip)
	}
}
