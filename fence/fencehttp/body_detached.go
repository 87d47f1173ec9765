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

// interruptEvery is how often abandon sets an expired read deadline, to interrupt a read of the client's body. Setting
// it once is not enough, because a read that is just beginning replaces it with a new deadline.
const interruptEvery = 10 * time.Millisecond

var errServiceGone = errors.New("the connection to the service ended within the request's body")

// detachedBody is a request body whose Read can return while the underlying read from a silent client is still blocked.
// Without it, net/http would hold back the service's response, and keep larger tokens waiting, in two ways:
//
//   - ReverseProxy and the transport close the body. Closing a server's request body waits for the read in progress,
//     and then reads up to 256 KiB more.
//   - A transport waits for the read in progress before it reports an error or, with HTTP/2, ends a response.
//
// A deadline cannot end the blocked read, because a timeout would also cancel the client's request. So the read is left
// running until the response has been handled. It runs in a coroutine (iter.Pull2), because switching to a coroutine
// wakes no thread, whereas a handover to a goroutine would wake a thread for each read.
type detachedBody struct {
	source io.Reader
	ended  chan struct{} // closed once source is no longer read

	mu     sync.Mutex // held while the coroutine that reads source is running
	next   func() (int, error, bool)
	buffer []byte // the buffer for the next read, cut to the read's length

	open  context.Context
	close context.CancelCauseFunc
	conn  atomic.Pointer[patientConn] // the connection to the service; nil if Config.Transport is set
	// watched is the last value of conn that Read has seen. When that connection ends, this body is closed.
	watched *patientConn
}

func newDetachedBody(source io.Reader) *detachedBody {
	b := &detachedBody{source: source, ended: make(chan struct{}), buffer: copyBuffers{}.Get()}
	b.open, b.close = context.WithCancelCause(context.Background())
	var stop func()
	onFreeThread(func() { b.next, stop = iter.Pull2(b.reads) })
	context.AfterFunc(b.open, func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		stop() // ends the coroutine, after waiting for any read of source that is still blocked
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

// resume runs the coroutine that reads the client's body for one read, and returns the result. A goroutine that is
// locked to its thread must not resume the coroutine, so resume normally uses a new goroutine. ownTransport skips that:
// it means that the caller is the proxy's own transport, whose goroutines are never locked.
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

// reads is the coroutine that reads the client's body: it yields the result of each read of b.source. If b is closed
// while such a read is blocked, another goroutine calls yield instead, so that b.Read can return.
func (b *detachedBody) reads(yield func(int, error) bool) {
	// owed is set while b.Read waits for a result. The coroutine clears it when its read returns, and another goroutine
	// clears it when b is closed. Whichever does so first calls yield.
	var owed atomic.Bool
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
			// b was closed, and another goroutine is calling yield. An iterator must not return before that call does.
			<-gaveUp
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

// abandon interrupts the read of an incomplete body and waits for it to return, because the read must not outlive the
// handler.
//
// With hangUp, all later reads from the client fail too. Without it, net/http reads and discards some more of the body,
// for clients that read the response only after they have sent everything.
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
