package fencehttp

import (
	"io"
	"math"
	"net/http"
	"sync"
)

// An HTTP/2 window is how many bytes of a response the proxy may have to hold for a slow client. It is also the most
// that the service can send in one round trip, so a narrow one slows a distant download.
const (
	wideWindow   = 4 << 20   // net/http's default
	narrowWindow = 128 << 10 // a quarter of what newLimiter allows for a connection
)

// exclusiveTransport gives each request in flight a connection of its own, as HTTP/1.1 does. On a shared HTTP/2
// connection, bodies that the service has not read yet fill the window of all requests, and new requests keep using a
// connection whose peer has died.
//
// It lends each request a whole http.Transport. Unlike an http.ClientConn, that redials a connection which the service
// has retired, closes an idle one, and traces each attempt.
type exclusiveTransport struct {
	upgrades *http.Transport // HTTP/2 has no Upgrade header, and net/http avoids it only for a WebSocket

	mu           sync.Mutex
	wide, narrow transportPool
	maxWide      int64
}

// transportPool has the transports with one size of window.
type transportPool struct {
	model *http.Transport
	idle  []*http.Transport // the last one is the likeliest to be still connected
	lent  int64
}

// newExclusiveTransport spends an eighth of the memory limit on wide windows. While those are in use, further requests
// get narrow ones.
func newExclusiveTransport(model *http.Transport, memory int64) *exclusiveTransport {
	pool := func(window int) transportPool {
		t := model.Clone()
		t.HTTP2 = &http.HTTP2Config{MaxReceiveBufferPerStream: window}
		return transportPool{model: t}
	}
	e := &exclusiveTransport{upgrades: onlyHTTP1(model), wide: pool(wideWindow), narrow: pool(narrowWindow), maxWide: math.MaxInt64}
	if memory > 0 {
		e.maxWide = memory / 8 / wideWindow
	}
	return e
}

func (e *exclusiveTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Header.Get("Upgrade") != "" {
		return e.upgrades.RoundTrip(r)
	}
	pool, t := e.borrow()
	resp, err := t.RoundTrip(r)
	if err != nil {
		e.giveBack(pool, t, false)
		return nil, err
	}
	body := &releasingBody{ReadCloser: resp.Body}
	body.release = sync.OnceFunc(func() { e.giveBack(pool, t, body.complete) })
	resp.Body = body
	return resp, nil
}

func (e *exclusiveTransport) borrow() (*transportPool, *http.Transport) {
	e.mu.Lock()
	defer e.mu.Unlock()
	pool := &e.wide
	if pool.lent >= e.maxWide {
		pool = &e.narrow
	}
	pool.lent++
	last := len(pool.idle) - 1
	if last < 0 {
		return pool, pool.model.Clone()
	}
	t := pool.idle[last]
	pool.idle = pool.idle[:last]
	return pool, t
}

// giveBack keeps a transport only after a complete response. Otherwise its connection may be dead, and its idle timeout
// closes that.
func (e *exclusiveTransport) giveBack(pool *transportPool, t *http.Transport, complete bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	pool.lent--
	if complete {
		pool.idle = append(pool.idle, t)
	}
}

// releasingBody calls release when it is closed.
type releasingBody struct {
	io.ReadCloser
	complete bool
	release  func()
}

func (b *releasingBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.complete = err == io.EOF
	return n, err
}

func (b *releasingBody) Close() error {
	defer b.release()
	return b.ReadCloser.Close()
}
