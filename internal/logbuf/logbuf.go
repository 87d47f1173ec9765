// Package logbuf puts a bounded buffer in front of a log, so that a full pipe, a stalled disk or a reader that has
// exited cannot stop the process that writes to it.
package logbuf

import (
	"bytes"
	"io"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
)

// Limit is the number of bytes that a [Writer] buffers. Beyond the limit, the oldest lines are dropped: the newest
// lines explain the current state, or why the process exited.
const Limit = 2 << 20

const (
	// patience limits each wait of WriteAndWait and Flush for the destination to take their lines.
	patience = time.Second
	// fastWrite decides when a stalled destination has recovered: as soon as a write takes at most this long.
	fastWrite = 100 * time.Millisecond
	// reportInterval is the least time between two reports of dropped lines, while the destination cannot keep up.
	reportInterval = 10 * time.Second

	// logChunk is the size up to which log lines are batched into one write. It is PIPE_BUF on Linux, because larger
	// writes can be mixed with those of other processes on the same pipe.
	logChunk = 4 << 10
	// awaitedChunk is the size up to which the lines of [Writer.WriteAndWait] are batched into one write. It exceeds
	// logChunk because callers are waiting, and each write costs a system call.
	awaitedChunk = 64 << 10
)

// Writer buffers lines and writes them to a destination in the background, in order. Each call must pass complete
// lines. It is safe for concurrent use, and has no goroutine while it is idle.
type Writer struct {
	name    string
	to      serialWriter
	dropped atomic.Int64

	mu       sync.Mutex
	logger   hclog.Logger
	queue    []*chunk
	queued   int           // bytes in queue
	writing  int           // how many lines are in the write in progress
	idle     chan struct{} // closed when the background goroutine exits; nil if none is running
	stalled  bool          // WriteAndWait has timed out, and no write has taken under fastWrite since
	failing  bool          // the last write failed
	reported int64         // the value of dropped at the last report
	reportAt time.Time
}

// chunk holds the lines of one write to the destination.
type chunk struct {
	text []byte
	done chan struct{} // closed when text has been written or dropped
}

// New returns a Writer for to. It reports trouble to logger, where name identifies the destination.
func New(to io.Writer, name string, logger hclog.Logger) *Writer {
	return &Writer{name: name, to: serialWriter{to: to}, logger: logger}
}

// SetLogger replaces the logger. To report a log's trouble in that log, use a logger that writes to [Writer.Direct]:
// the report then cannot be dropped itself.
func (w *Writer) SetLogger(logger hclog.Logger) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.logger = logger
}

// Direct returns the destination, for sharing it with another Writer. Writes to it can block.
func (w *Writer) Direct() io.Writer { return &w.to }

// Dropped returns the number of lines that were lost to a full buffer or a failed write.
func (w *Writer) Dropped() int64 { return w.dropped.Load() }

// Write buffers lines. It never blocks and never fails.
func (w *Writer) Write(lines []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.enqueue(lines, logChunk)
	w.shrink(Limit)
	return len(lines), nil
}

// WriteAndWait buffers lines and waits until they are written, for at most a second. After such a timeout, later calls
// return without waiting, until the destination has recovered. A call that waits may take the buffer beyond [Limit].
// Its lines can still be dropped, if a later call finds the buffer too full.
func (w *Writer) WriteAndWait(lines []byte) {
	if len(lines) == 0 {
		return
	}
	w.mu.Lock()
	c, stalled := w.enqueue(lines, awaitedChunk), w.stalled
	if stalled {
		w.shrink(Limit)
	}
	w.mu.Unlock()
	if stalled || closedInTime(c.done) {
		return
	}
	w.mu.Lock()
	first, logger := !w.stalled, w.logger
	w.stalled = true
	w.mu.Unlock()
	if first {
		logger.Error("output stalled; buffering lines in memory", "output", w.name, "limit_bytes", Limit)
	}
}

// Flush waits until everything is written, for at most two seconds, and returns the number of lines that are still
// unwritten or whose loss is unreported. Call it before exiting. After one second it skips to the newest lines, so
// that a slow reader still receives the last error.
func (w *Writer) Flush() (lost int64) {
	w.mu.Lock()
	idle := w.idle
	w.mu.Unlock()
	if idle != nil && !closedInTime(idle) {
		w.mu.Lock()
		w.shrink(2 * logChunk)
		w.mu.Unlock()
		closedInTime(idle)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	lost = w.dropped.Load() - w.reported + int64(w.writing)
	for _, c := range w.queue {
		lost += int64(countLines(c.text))
	}
	return lost
}

func closedInTime(done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	case <-time.After(patience):
		return false
	}
}

// enqueue adds lines to the last chunk if the chunk stays within size, or else to a new chunk. The caller holds mu.
func (w *Writer) enqueue(lines []byte, size int) *chunk {
	if n := len(w.queue); n == 0 || len(w.queue[n-1].text)+len(lines) > size {
		w.queue = append(w.queue, &chunk{done: make(chan struct{})})
	}
	last := w.queue[len(w.queue)-1]
	last.text = append(last.text, lines...)
	w.queued += len(lines)
	if w.idle == nil {
		w.idle = make(chan struct{})
		go w.drain()
	}
	return last
}

// dequeue removes the oldest chunk. The caller holds mu.
func (w *Writer) dequeue() *chunk {
	c := w.queue[0]
	w.queue[0], w.queue = nil, w.queue[1:]
	w.queued -= len(c.text)
	return c
}

// shrink drops the oldest chunks until size bytes or one chunk remain. The caller holds mu.
func (w *Writer) shrink(size int) {
	for w.queued > size && len(w.queue) > 1 {
		c := w.dequeue()
		w.dropped.Add(int64(countLines(c.text)))
		close(c.done)
	}
}

// drain writes until the queue is empty.
func (w *Writer) drain() {
	for {
		runtime.Gosched() // lets concurrent callers add their lines to the same write
		w.mu.Lock()
		if len(w.queue) == 0 {
			close(w.idle)
			w.idle = nil
			w.mu.Unlock()
			return
		}
		c := w.dequeue()
		w.writing = countLines(c.text)
		w.mu.Unlock()

		start := time.Now()
		n, err := w.to.Write(c.text)
		if err != nil {
			w.dropped.Add(int64(countLines(c.text[n:])))
		}
		w.finishWrite(time.Since(start), err)
		close(c.done)
	}
}

// finishWrite records the outcome of a write. It logs the first of a series of failures, and after a success the
// number of lines that were dropped.
func (w *Writer) finishWrite(took time.Duration, err error) {
	w.mu.Lock()
	logger, firstFailure := w.logger, err != nil && !w.failing
	w.writing, w.failing, w.stalled = 0, err != nil, w.stalled && took > fastWrite
	var dropped int64
	if total := w.dropped.Load(); err == nil && total > w.reported {
		if len(w.queue) == 0 || time.Since(w.reportAt) > reportInterval {
			dropped, w.reported, w.reportAt = total-w.reported, total, time.Now()
		}
	}
	w.mu.Unlock()
	switch {
	case firstFailure:
		logger.Error("output failed; dropping lines", "output", w.name, "error", err)
	case dropped > 0:
		logger.Error("output resumed after dropping lines", "output", w.name, "dropped", dropped)
	}
}

func countLines(text []byte) int { return bytes.Count(text, []byte{'\n'}) }

// serialWriter allows one write at a time.
type serialWriter struct {
	mu sync.Mutex
	to io.Writer
}

func (s *serialWriter) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.to.Write(p)
}
