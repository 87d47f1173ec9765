package connect

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// replaceGrace is how long a request waits for the connection that replaces suspect ones.
	replaceGrace = 100 * time.Millisecond
	// spareLife is how long that connection waits for a request.
	spareLife = time.Second
)

// Pool is an HTTP/1.1 transport for one address of an endpoint. It is safe for concurrent use.
type Pool struct {
	// GetTLS, if set before the first request, returns the configuration for a new connection, or nil to keep it.
	GetTLS func() *tls.Config

	dialer    *Dialer
	slot      int
	limit     atomic.Int64
	transport atomic.Pointer[http.Transport] // replaced when the TLS configuration or the limit changes
	address   atomic.Pointer[string]         // of the endpoint or its proxy; nil until it has been reached
	spare     chan net.Conn                  // opened by replace, for the next dial

	mu        sync.Mutex
	suspect   bool
	replacing chan struct{} // closed when requests may proceed; nil if they need not wait
}

// NewPool returns a pool whose connections go to the address in a slot of the dialer. It has at most limit
// of them, unless that is zero.
func NewPool(dialer *Dialer, slot int, config *tls.Config, limit int) *Pool {
	p := &Pool{dialer: dialer, slot: slot, spare: make(chan net.Conn, 1)}
	p.SetLimit(limit)
	p.transport.Store(p.newTransport(config))
	return p
}

// SetLimit changes the limit. That costs the open connections, so it takes effect when a new one is needed anyway.
func (p *Pool) SetLimit(limit int) { p.limit.Store(int64(limit)) }

// errReconfigured is the result of a dial by a transport that has been replaced.
var errReconfigured = errors.New("the TLS configuration has changed")

func (p *Pool) newTransport(given *tls.Config) (t *http.Transport) {
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		if p.GetTLS != nil {
			if current := p.GetTLS(); current != nil && current != given {
				p.transport.CompareAndSwap(t, p.newTransport(current))
				return nil, errReconfigured
			}
		}
		if t.MaxConnsPerHost != int(p.limit.Load()) {
			p.transport.CompareAndSwap(t, p.newTransport(given))
		}
		return p.dial(ctx, network, address)
	}
	config := given
	// A configuration that is shared with another client may offer HTTP/2, which this transport would not speak.
	if config != nil && slices.Contains(config.NextProtos, "h2") {
		config = config.Clone()
		config.NextProtos = []string{"http/1.1"}
	}
	return &http.Transport{
		Proxy:               http.ProxyFromEnvironment,
		DialContext:         dial,
		TLSClientConfig:     config,
		TLSHandshakeTimeout: dialTimeout,
		MaxConnsPerHost:     int(p.limit.Load()),
		MaxIdleConnsPerHost: 4096, // with the default of 2, most concurrent requests would dial
		IdleConnTimeout:     60 * time.Second,
		DisableCompression:  true,
	}
}

func (p *Pool) dial(ctx context.Context, network, address string) (net.Conn, error) {
	select {
	case conn := <-p.spare:
		return conn, nil
	default:
	}
	conn, err := p.dialer.Dial(ctx, network, address, p.slot)
	if err == nil {
		p.address.Store(&address)
	}
	return conn, err
}

// Suspect notes that the idle connections may lead to a failed node behind a TCP balancer. The next request
// replaces them, but only if a new connection can be opened.
func (p *Pool) Suspect() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.suspect = p.address.Load() != nil
}

// RoundTrip implements [http.RoundTripper].
func (p *Pool) RoundTrip(r *http.Request) (*http.Response, error) {
	p.mu.Lock()
	if p.suspect && p.replacing == nil && p.dialer.life.Err() == nil {
		p.suspect, p.replacing = false, make(chan struct{})
		go p.replace(p.replacing)
	}
	replacing := p.replacing
	p.mu.Unlock()
	if replacing != nil {
		<-replacing
	}
	resp, err := p.send(r)
	if !errors.Is(err, errReconfigured) || r.GetBody == nil {
		return resp, err
	}
	r = r.Clone(r.Context())
	if r.Body, err = r.GetBody(); err != nil {
		return nil, err
	}
	return p.send(r)
}

func (p *Pool) send(r *http.Request) (*http.Response, error) {
	t := p.transport.Load()
	resp, err := t.RoundTrip(r)
	if t != p.transport.Load() {
		t.CloseIdleConnections()
	}
	return resp, err
}

// replace opens a spare connection, and closes the idle ones if that succeeds.
func (p *Pool) replace(proceed chan struct{}) {
	unblock := sync.OnceFunc(func() { close(proceed) })
	defer time.AfterFunc(replaceGrace, unblock).Stop()
	conn, err := p.dialer.Dial(p.dialer.life, "tcp", *p.address.Load(), p.slot)
	if err == nil {
		p.CloseIdleConnections()
		p.spare <- conn // empty, because only one replace runs at a time
	}
	p.mu.Lock()
	p.replacing = nil
	p.mu.Unlock()
	unblock()
	if err == nil {
		select {
		case <-time.After(spareLife):
		case <-p.dialer.life.Done():
		}
		p.closeSpare()
	}
}

// CloseIdleConnections closes the idle connections, and until the next request those that become idle.
func (p *Pool) CloseIdleConnections() {
	p.closeSpare()
	p.transport.Load().CloseIdleConnections()
}

func (p *Pool) closeSpare() {
	select {
	case conn := <-p.spare:
		conn.Close()
	default:
	}
}
