package connect

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"sync"
	"time"
)

const (
	// replaceGrace is how long a request waits for a new connection after [Pool.Suspect], before it uses an old one.
	replaceGrace = 100 * time.Millisecond
	// spareLife is how long a connection that was opened in advance is kept for a request to use.
	spareLife = time.Second
)

// Suspect marks the idle connections as unreliable, because a TCP load balancer may have sent them all to a failed
// node. The next request closes them, but only if it can open a new connection and complete its TLS handshake.
func (p *Pool) Suspect() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.suspect = p.hop.Load() != nil
}

// replaceIfSuspect starts replacing the idle connections if [Pool.Suspect] was called, and waits at most replaceGrace
// for the replacement. It is called before each request.
func (p *Pool) replaceIfSuspect() {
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
}

// replace opens a spare connection and, if that succeeds, closes the idle connections.
func (p *Pool) replace(proceed chan struct{}) {
	unblock := sync.OnceFunc(func() { close(proceed) })
	defer time.AfterFunc(replaceGrace, unblock).Stop()
	allowNext := sync.OnceFunc(func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.replacing = nil
	})
	to := p.hop.Load()
	conn, err := p.dialer.Dial(p.dialer.life, "tcp", to.address, p.slot)
	if err == nil {
		// A load balancer may have sent this connection to a frozen node. If the TLS handshake is slow, let another
		// replacement start, whose connection may reach a different node.
		defer time.AfterFunc(replaceGrace, allowNext).Stop()
		conn, err = p.verifyTLS(*to, conn)
	}
	if err == nil {
		p.CloseIdleConnections()
		p.offerSpare(conn)
	}
	allowNext()
	unblock()
}

// verifyTLS completes the TLS handshake on a new connection, and returns the connection for net/http to use. It fails,
// and closes the connection, unless the client and the endpoint still accept each other's certificates. The result is
// nil without an error if the request that tested the certificates has left the connection unusable.
func (p *Pool) verifyTLS(to hop, conn net.Conn) (_ net.Conn, err error) {
	ctx, cancel := context.WithTimeout(p.dialer.life, 2*dialTimeout)
	defer cancel()
	t, endpoint := p.successor(), p.endpoint.Load()
	conn, err = to.handshake(ctx, conn, t.TLSClientConfig)
	if err != nil || endpoint.Scheme != "https" {
		return conn, err
	}
	// In TLS 1.3, only a response shows that the server has accepted the client's certificate. Any status will do.
	probe := (&http.Request{Method: http.MethodHead, URL: at(endpoint, "/healthz"), Header: http.Header{}}).WithContext(ctx)
	usable := true
	if proxy, _ := t.Proxy(probe); proxy != nil {
		err = probeThroughProxy(t, probe)
	} else if presentsCertificate(t.TLSClientConfig) {
		usable, err = probeOn(conn, probe)
	}
	if err != nil || !usable {
		conn.Close()
		return nil, err
	}
	return conn, nil
}

func presentsCertificate(config *tls.Config) bool {
	return config != nil && (len(config.Certificates) > 0 || config.GetClientCertificate != nil)
}

// probeOn sends a HEAD request, and reports whether the connection can take another request.
func probeOn(conn net.Conn, probe *http.Request) (usable bool, _ error) {
	stop := context.AfterFunc(probe.Context(), func() { conn.Close() })
	defer stop()
	if err := probe.Write(conn); err != nil {
		return false, err
	}
	resp, err := http.ReadResponse(bufio.NewReader(conn), probe)
	return err == nil && !resp.Close && stop(), err
}

// probeThroughProxy sends the HEAD request probe through an HTTP proxy. That takes a CONNECT tunnel, which only
// net/http can open, so the request uses a separate connection that net/http dials.
func probeThroughProxy(t *http.Transport, probe *http.Request) error {
	address := net.JoinHostPort(probe.URL.Hostname(), cmp.Or(probe.URL.Port(), "443"))
	tunnel, err := t.NewClientConn(probe.Context(), probe.URL.Scheme, address)
	if err != nil {
		return err
	}
	defer tunnel.Close()
	resp, err := tunnel.RoundTrip(probe)
	if err != nil {
		return err
	}
	return resp.Body.Close()
}

// offerSpare keeps a connection for the next dial, if the dial comes within spareLife. It accepts nil.
func (p *Pool) offerSpare(conn net.Conn) {
	if conn == nil {
		return
	}
	select {
	case p.spare <- conn:
		time.AfterFunc(spareLife, p.closeSpare)
	default:
		conn.Close()
	}
}

func (p *Pool) closeSpare() {
	select {
	case conn := <-p.spare:
		conn.Close()
	default:
	}
}
