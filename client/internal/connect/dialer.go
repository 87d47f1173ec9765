// Package connect opens and pools the client's connections, so that a holder keeps its lease while name lookups or
// new connections fail.
package connect

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

const (
	// dialTimeout limits connecting to one address, and a TLS handshake.
	dialTimeout = 2 * time.Second
	// lookupTimeout leaves a resolver time to try several name servers.
	lookupTimeout = 30 * time.Second
	// lookupGrace is how long a lookup may delay a connection if earlier addresses are known.
	lookupGrace = 50 * time.Millisecond
	// nextAddressDelay is how long one address is tried alone before the next one is tried too.
	nextAddressDelay = 250 * time.Millisecond
	// detourLife is how long an address that was slow to accept a connection is tried after its name's other addresses.
	detourLife = 5 * time.Second
)

// Dialer connects to hosts by name. It looks a name up for each connection, but uses the previous addresses if the
// lookup is slow or fails. It is safe for concurrent use.
//
// Each address of a name has a slot, numbered from 0, which it keeps while other addresses come and go.
type Dialer struct {
	life     context.Context // background lookups stop when this context ends
	resolved func()
	lookup   LookupFunc
	connect  ConnectFunc

	mu    sync.Mutex
	hosts map[string]*host
}

// LookupFunc returns the addresses of a host.
type LookupFunc func(ctx context.Context, host string) ([]string, error)

// ConnectFunc connects to one address.
type ConnectFunc func(ctx context.Context, network, address string) (net.Conn, error)

// host is what is known of a name.
type host struct {
	// addresses are from the last successful lookup. An address's index is its "slot", which a connection pool uses to
	// keep dialing the same address. The slice is replaced, but never modified.
	addresses []string
	detours   map[int]detour // temporary changes to the dialing order, by the index of the preferred address
	running   *lookup        // nil if no lookup is running
}

// detour temporarily moves unresponsive addresses to the end of one connection pool's dialing order, so that a burst of
// connections does not wait for the same address. Each pool normally dials a different address. During a detour, two
// pools reach the same node, and a failover between them gains nothing, so a detour expires soon.
type detour struct {
	demoted []string // the addresses to try last, because a later address connected before them
	ends    time.Time
}

// lookup is one query of the resolver. Concurrent connections share it.
type lookup struct {
	began time.Time
	done  chan struct{}
	err   error // set before done closes
}

// NewDialer returns a Dialer whose background work ends with life. It can still connect after that.
// resolved is called after each lookup, before the connections that wait for it continue.
func NewDialer(life context.Context, resolved func()) *Dialer {
	return &Dialer{
		life: life, resolved: resolved, hosts: map[string]*host{},
		lookup:  net.DefaultResolver.LookupHost,
		connect: (&net.Dialer{Timeout: dialTimeout, KeepAlive: 15 * time.Second}).DialContext,
	}
}

// UseNetwork replaces the system's resolver and sockets with simulated ones. Call it before any other method.
func (d *Dialer) UseNetwork(lookup LookupFunc, connect ConnectFunc) {
	d.lookup, d.connect = lookup, connect
}

// LookUp starts a lookup in the background, unless the Dialer has ended.
func (d *Dialer) LookUp(name string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.life.Err() == nil {
		d.refresh(d.life, name)
	}
}

// Addresses returns the known IP addresses of a host name. Where possible, an address keeps its index from one lookup
// to the next. The caller must not modify the result.
func (d *Dialer) Addresses(name string) []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	if h := d.hosts[name]; h != nil {
		return h.addresses
	}
	return nil
}

// Dial connects to one of the IP addresses of a host. slot is the index of the address to try first. If that address
// does not accept the connection, Dial tries the others.
func (d *Dialer) Dial(ctx context.Context, network, address string, slot int) (net.Conn, error) {
	name, port, err := net.SplitHostPort(address)
	var addresses []string
	if err == nil {
		addresses, err = d.resolve(ctx, name, slot)
	}
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}
	conn, winner, err := d.race(ctx, network, addresses, port)
	if winner > 0 {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.hosts[name].detours[slot] = detour{addresses[:winner], time.Now().Add(detourLife)}
	}
	return conn, err
}

// EndDetours restores the original dialing order. Dial remembers which addresses were slow, and prefers others for a
// few seconds. Call EndDetours after a request has failed, because the address that Dial preferred may have failed too.
func (d *Dialer) EndDetours() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, h := range d.hosts {
		clear(h.detours)
	}
}

// resolve returns the addresses of a name, in the order in which to try them.
func (d *Dialer) resolve(ctx context.Context, name string, slot int) ([]string, error) {
	d.mu.Lock()
	h, query := d.refresh(ctx, name)
	known := h.addresses != nil
	d.mu.Unlock()

	var err error
	if query != nil {
		var overdue <-chan time.Time
		if known {
			overdue = time.After(time.Until(query.began.Add(lookupGrace)))
		}
		select {
		case <-query.done:
			err = query.err
		case <-overdue:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	if h.addresses == nil {
		return nil, cmp.Or[error](err, &net.DNSError{Err: "no addresses", Name: name})
	}
	// Try the address at index slot first, and then the others in descending order, wrapping around. That puts slot+1
	// last. A request that fails over dials slot+1, and should not reach the same node as this connection.
	next := slot%len(h.addresses) + 1
	addresses := slices.Concat(h.addresses[next:], h.addresses[:next])
	slices.Reverse(addresses)
	if via := h.detours[slot]; time.Now().Before(via.ends) {
		slices.SortStableFunc(addresses, func(a, b string) int {
			return slices.Index(via.demoted, a) - slices.Index(via.demoted, b)
		})
	}
	return addresses, nil
}

// refresh starts a lookup, unless a lookup is running or none is needed. The caller holds d.mu.
func (d *Dialer) refresh(ctx context.Context, name string) (*host, *lookup) {
	h := d.hosts[name]
	if h == nil {
		h = &host{detours: map[int]detour{}}
		d.hosts[name] = h
	}
	if _, err := netip.ParseAddr(name); err == nil {
		h.addresses = []string{name}
		return h, nil
	}
	ended := d.life.Err() != nil
	if h.running != nil || ended && h.addresses != nil {
		return h, h.running
	}
	if !ended {
		// Use the Dialer's context, so that a slow lookup continues after the dial that started it has ended.
		ctx = d.life
	}
	query := &lookup{began: time.Now(), done: make(chan struct{})}
	h.running = query
	go func() {
		defer close(query.done)
		ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
		defer cancel()
		addresses, err := d.lookup(ctx, name)
		d.mu.Lock()
		h.running, query.err = nil, err
		if len(addresses) > 0 {
			h.addresses = keepSlots(h.addresses, addresses)
		}
		d.mu.Unlock()
		d.resolved()
	}()
	return h, query
}

// keepSlots removes duplicates from the addresses that a lookup has found, and orders them so that each address that is
// also in old keeps its index, where possible.
func keepSlots(old, found []string) []string {
	var slots []string
	for _, address := range found {
		if !slices.Contains(slots, address) {
			slots = append(slots, address)
		}
	}
	for slot, address := range old[:min(len(old), len(slots))] {
		if i := slices.Index(slots, address); i >= 0 {
			slots[slot], slots[i] = address, slots[slot]
		}
	}
	return slots
}

// race tries the addresses in order, without waiting long for any, and returns the first connection with the index
// of its address.
func (d *Dialer) race(ctx context.Context, network string, addresses []string, port string) (net.Conn, int, error) {
	type result struct {
		conn  net.Conn
		index int
		err   error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results, returned := make(chan result), make(chan struct{})
	defer close(returned)
	try := func(i int) {
		conn, err := d.connect(ctx, network, net.JoinHostPort(addresses[i], port))
		select {
		case results <- result{conn, i, err}:
		case <-returned:
			if err == nil {
				conn.Close()
			}
		}
	}
	var first error
	for started, failed := 0, 0; failed < len(addresses); {
		var next <-chan time.Time
		if started < len(addresses) {
			go try(started)
			started++
			next = time.After(nextAddressDelay)
		}
		select {
		case <-next:
		case got := <-results:
			if got.err == nil {
				return got.conn, got.index, nil
			}
			failed, first = failed+1, cmp.Or(first, got.err)
		}
	}
	return nil, 0, first
}
