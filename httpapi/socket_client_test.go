package httpapi

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/testhooks"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// tap is a server whose listener counts the requests that arrive over HTTP.
type tap struct {
	*Server
	config             client.Config
	writes, handshakes atomic.Int64
	accepted           atomic.Int64
	socket             atomic.Pointer[net.Conn] // the latest
}

type tappedConn struct {
	net.Conn
	tap *tap
}

func newTap(t *testing.T, c Config, secure bool) *tap {
	c.Cluster = cluster
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	p := &tap{Server: NewServer(c), config: client.Config{Endpoints: []string{"http://" + l.Addr().String()}}}
	if secure {
		issuer := httptest.NewTLSServer(nil)
		issuer.Close()
		l = tls.NewListener(l, issuer.TLS)
		p.config.Endpoints[0], p.config.TLS = "https://"+l.Addr().String(), issuer.Client().Transport.(*http.Transport).TLSClientConfig
	}
	go p.Serve(tapListener{l, p})
	t.Cleanup(func() { p.Close() })
	return p
}

type tapListener struct {
	net.Listener
	tap *tap
}

func (l tapListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	l.tap.accepted.Add(1)
	return tappedConn{conn, l.tap}, err
}

func (c tappedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	// The server reads a request's first byte separately if that arrives before the last handler has returned.
	if bytes.Contains(b[:n], []byte(" "+wire.SocketPath+" HTTP/1.1")) {
		c.tap.socket.Store(&c.Conn)
		c.tap.handshakes.Add(1)
	} else if bytes.Contains(b[:n], []byte(" HTTP/1.1\r\n")) {
		c.tap.writes.Add(1)
	}
	return n, err
}

func (p *tap) connect(t *testing.T) *client.Client {
	c, err := client.New(p.config)
	testkit.Must(t, err)
	t.Cleanup(func() { c.Close() })
	return c
}

func nextValue(ctx context.Context, c *client.Client) error {
	_, err := c.Next(ctx, lease.NextRequest{Name: "n"})
	return err
}

func TestBusyClientMovesItsWritesToASocketUntilItIsClosed(t *testing.T) {
	for _, secure := range []bool{false, true} {
		p := newTap(t, Config{Authority: &fake{}}, secure)
		p.config.OneAttempt = true // or a slow call would be hedged, on a second connection
		c := p.connect(t)
		for range 7 {
			testkit.Must(t, nextValue(t.Context(), c))
		}
		if n := p.api.limits.Usage().Connections; n != 1 || p.handshakes.Load() > 0 {
			t.Errorf("a few calls used %d connections, want 1 and no socket", n)
		}
		testkit.Until(t, "a write that does not use HTTP", func() bool {
			before := p.writes.Load()
			testkit.Must(t, nextValue(t.Context(), c))
			return p.writes.Load() == before
		})
		testkit.Must(t, c.Close())
		testkit.Until(t, "the connections to close", func() bool { return p.api.limits.Usage().Connections == 0 })
	}
}

func TestClientKeepsToHTTP(t *testing.T) {
	for name, c := range map[string]struct {
		node       Config
		transport  *http.Client
		handshakes int64
	}{
		"if the node has no sockets": {node: Config{NoSockets: true}, handshakes: 1},
		"with its own transport":     {transport: &http.Client{Transport: &http.Transport{}}},
	} {
		c.node.Authority = &fake{}
		p := newTap(t, c.node, false)
		p.config.HTTP, p.config.OneAttempt = c.transport, true // a hedge would count as a write
		busy, calls := p.connect(t), int64(0)
		for ; calls < 100 || p.handshakes.Load() < c.handshakes; calls++ {
			testkit.Must(t, nextValue(t.Context(), busy))
		}
		if p.writes.Load() != calls || p.handshakes.Load() != c.handshakes {
			t.Errorf("%s: %d of %d calls used HTTP, with %d handshakes", name, p.writes.Load(), calls, p.handshakes.Load())
		}
	}
}

// cutAcquires is an authority that calls cut after it has granted a lease.
type cutAcquires struct {
	*fake
	cut func()
}

func (a cutAcquires) Acquire(ctx context.Context, r lease.AcquireRequest) (lease.Lease, error) {
	defer a.cut()
	return a.fake.Acquire(ctx, r)
}

func TestResponseLostOnASocketIsRetriedOnlyWithItsKey(t *testing.T) {
	for _, once := range []bool{false, true} {
		var node atomic.Pointer[tap]
		authority := cutAcquires{&fake{}, sync.OnceFunc(func() { (*node.Load().socket.Load()).Close() })}
		p := newTap(t, Config{Authority: authority}, false)
		node.Store(p)
		p.config.OneAttempt = once
		c := p.connect(t)
		testhooks.OpenSockets(c)
		_, err := c.Acquire(t.Context(), lease.AcquireRequest{Resource: "a", Holder: "h"})
		calls := authority.calls()
		key := func(i int) lease.Key { return calls[i].(lease.AcquireRequest).Key }
		if once {
			if !errors.Is(err, lease.ErrOutcomeUnknown) || len(calls) != 1 {
				t.Errorf("one attempt got %v after %d calls, want an unknown outcome after 1", err, len(calls))
			}
		} else if err != nil || len(calls) < 2 || key(0).Text == "" || key(0) != key(1) {
			t.Errorf("got %v after %v, want a retry with the same key and hash", err, calls)
		}
	}
}

func TestCancelledCallCancelsItsRequestOnASocket(t *testing.T) {
	slow := newSlowReleases()
	p := newTap(t, Config{Authority: slow}, false)
	p.config.OneAttempt = true
	c := p.connect(t)
	testhooks.OpenSockets(c)
	call, cancel := context.WithCancel(t.Context())
	result := make(chan error)
	go func() { result <- c.Release(call, lease.ReleaseRequest{Resource: "a", Token: 1}) }()
	request := <-slow.turn
	defer close(slow.turn)
	cancel()
	if err := <-result; !errors.Is(err, lease.ErrOutcomeUnknown) || !errors.Is(err, context.Canceled) || p.writes.Load() > 0 {
		t.Errorf("got %v after %d writes over HTTP, want an unknown outcome after none", err, p.writes.Load())
	}
	testkit.Until(t, "the request to be cancelled", func() bool { return request.Err() != nil })
}

// Without retries, a request that a retiring socket loses or repeats would show.
func TestRetiredSocketLosesAndRepeatsNoRequest(t *testing.T) {
	f := &fake{}
	p := newTap(t, Config{Authority: f}, false)
	p.config.OneAttempt = true
	c := p.connect(t)
	for range 100 {
		testhooks.OpenSockets(c)
		f.set(func(f *fake) { f.err = &lease.Error{Code: lease.CodeNoLeader} }) // which retires the socket
		refused := nextValue(t.Context(), c)
		f.set(func(f *fake) { f.err = nil })
		if err := nextValue(t.Context(), c); err != nil || !errors.Is(refused, lease.ErrNoLeader) || len(f.calls()) != 2 {
			t.Fatalf("got %v and then %v, want a refusal and a success that were each executed once", refused, err)
		}
	}
}
