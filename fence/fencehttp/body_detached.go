package fencehttp

import (
	"context"
	"errors"
	"io"
	"iter"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// interruptEvery is how often a read is interrupted until it returns. One interruption is not enough, because a read
// that is just beginning replaces the deadline.
const interruptEvery = 10 * time.Millisecond

var errServiceGone = errors.New("the connection to the service ended within the request's body")

// detachedBody keeps an exchange with the service from waiting for a silent client. net/http would otherwise withhold the
// response, with the gate held, in these ways:
//
//   - ReverseProxy and the transport close the body. A server's body then waits for the read in progress, and reads up to
//     256 KiB more.
//   - A transport waits for the read in progress before it reports an error or, with HTTP/2, ends a response.
//
// A deadline cannot end that read, because the deadline would also cancel the client's request. So the read is left
// running until the exchange is over. It runs in a coroutine, because switching to a coroutine wakes no thread, whereas
// a handover to a goroutine would wake a thread for each read.
type detachedBody struct {
	source io.Reader
	ended  chan struct{} // closed once source is no longer read

	mu     sync.Mutex // held while the coroutine runs
	next   func() (int, error, bool)
	buffer []byte // the buffer for the next read, cut to the read's length

	open    context.Context
	close   context.CancelCauseFunc
	conn    atomic.Pointer[patientConn] // nil with a Config.Transport
	watched *patientConn                // the connection whose end already closes this body
}

func newDetachedBody(source io.Reader) *detachedBody {
	b := &detachedBody{source: source, ended: make(chan struct{}), buffer: copyBuffers{}.Get()}
	b.open, b.close = context.WithCancelCause(context.Background())
	var stop func()
	onFreeThread(func() { b.next, stop = iter.Pull2(b.reads) })
	context.AfterFunc(b.open, func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		stop() // waits for a read that was left running
		copyBuffers{}.Put(b.buffer)
		close(b.ended)
	})
	return b
}

// onFreeThread calls f in a new goroutine. An application's goroutine may be locked to its thread, and the process would
// crash if a coroutine that moves between threads were created or resumed there.
func onFreeThread(f func()) {
	var done sync.WaitGroup
	done.Go(f)
	done.Wait()
}

// Read returns at once when the body is closed, or the connection to the service ends.
func (b *detachedBody) Read(p []byte) (int, error) {
	if b.open.Err() != nil {
		return 0, context.Cause(b.open)
	}
	conn := b.conn.Load()
	if conn != nil && conn != b.watched {
		b.watched = conn
		unwatch := context.AfterFunc(conn.reading, func() { b.close(errServiceGone) })
		// Stop watching the connection when the body is closed, because other requests may reuse it.
		context.AfterFunc(b.open, func() { unwatch() })
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.buffer = b.buffer[:min(len(p), copyBufferSize)]
	n, err := b.resume(conn != nil)
	if b.open.Err() != nil {
		return 0, context.Cause(b.open)
	}
	return copy(p, b.buffer[:n]), err
}

// resume runs the coroutine for one read of the source, and returns the result. It does so on a new goroutine, unless
// the caller is the proxy's own transport, whose goroutine is known not to be locked to a thread.
func (b *detachedBody) resume(ownTransport bool) (int, error) {
	if ownTransport {
		n, err, _ := b.next()
		return n, err
	}
	var n int
	var err error
	onFreeThread(func() { n, err, _ = b.next() })
	return n, err
}

// reads is the body of the coroutine: it yields the result of each read of source. If the body is closed during a read,
// another goroutine yields in its place, so that Read can return.
func (b *detachedBody) reads(yield func(int, error) bool) {
	var owed atomic.Bool // a yield is owed; whoever clears the flag must yield
	gaveUp := make(chan struct{})
	context.AfterFunc(b.open, func() {
		defer close(gaveUp)
		if owed.Swap(false) {
			yield(0, nil)
		}
	})
	for {
		var n int
		var err error
		owed.Store(true)
		if b.open.Err() == nil {
			n, err = b.source.Read(b.buffer)
		}
		if !owed.Swap(false) {
			<-gaveUp // an iterator must outlast its calls of yield
			return
		}
		if !yield(n, err) {
			return
		}
	}
}

// Close makes Read return, even if it is blocked. It does not close the client's body, which the HTTP server does.
func (b *detachedBody) Close() error {
	b.close(http.ErrBodyReadAfterClose)
	return nil
}

// abandon interrupts the read of an incomplete body and waits for it, because the read must not outlive the handler.
// Unless hangUp is set, net/http then reads some more of the body, because a client may look for its response only
// after it has sent everything.
func (b *detachedBody) abandon(control *http.ResponseController, hangUp bool) {
	b.close(http.ErrBodyReadAfterClose)
	for reading := true; reading; {
		if control.SetReadDeadline(time.Now()) != nil {
			return
		}
		select {
		case <-b.ended:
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
