package fencehttp

import (
	"context"
	"errors"
	"io"
	"net/http"
	"sync/atomic"
	"time"
)

const (
	// detachedRead is the most that one read of a detachedBody returns, in bytes.
	detachedRead = 32 << 10
	// interruptEvery is how often a read is interrupted until it returns. One that is just beginning replaces the deadline.
	interruptEvery = 10 * time.Millisecond
)

var errServiceGone = errors.New("the connection to the service ended within the request's body")

// detachedBody keeps an exchange with the service from waiting for a silent client. net/http would otherwise withhold the
// response, with the gate held, in these ways:
//
//   - ReverseProxy and the transport close the body. A server's body then waits for the read in progress, and reads up to
//     256 KiB more.
//   - A transport waits for the read in progress before it reports an error or, with HTTP/2, ends a response.
//
// A deadline cannot end that read, because it would also cancel the client's request. So the read is left running until
// the exchange is over.
type detachedBody struct {
	source io.Reader
	buffer []byte
	turn   chan struct{} // is full while source is being read

	open  context.Context
	close context.CancelFunc
	conn  atomic.Pointer[patientConn] // nil with a Config.Transport
}

func newDetachedBody(source io.Reader) *detachedBody {
	b := &detachedBody{source: source, buffer: make([]byte, detachedRead), turn: make(chan struct{}, 1)}
	b.open, b.close = context.WithCancel(context.Background())
	return b
}

// Read returns at once when the body is closed, or the connection to the service ends.
func (b *detachedBody) Read(p []byte) (int, error) {
	var gone <-chan struct{}
	if conn := b.conn.Load(); conn != nil {
		gone = conn.reading.Done()
	}
	select {
	case b.turn <- struct{}{}:
	case <-b.open.Done():
		return 0, http.ErrBodyReadAfterClose
	}
	var n int
	err, done, size := http.ErrBodyReadAfterClose, make(chan struct{}), min(len(p), len(b.buffer))
	go func() {
		defer close(done)
		if b.open.Err() == nil {
			n, err = b.source.Read(b.buffer[:size])
		}
		<-b.turn
	}()
	select {
	case <-done:
		return copy(p, b.buffer[:n]), err
	case <-b.open.Done():
		return 0, http.ErrBodyReadAfterClose
	case <-gone:
		b.close()
		return 0, errServiceGone
	}
}

// Close leaves the client's body to the server.
func (b *detachedBody) Close() error {
	b.close()
	return nil
}

// abandon ends the read of an incomplete body, which must not outlive the handler. Unless hangUp is set, net/http then
// reads some more of it, because a client may look for its response only after it has sent everything.
func (b *detachedBody) abandon(control *http.ResponseController, hangUp bool) {
	b.close()
	for reading := true; reading; {
		if control.SetReadDeadline(time.Now()) != nil {
			return
		}
		select {
		case b.turn <- struct{}{}:
			reading = false
		case <-time.After(interruptEvery):
		}
	}
	var deadline time.Time
	if hangUp {
		deadline = time.Now()
	}
	_ = control.SetReadDeadline(deadline)
}
