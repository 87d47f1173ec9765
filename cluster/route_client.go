package cluster

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"net"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/task"
	"github.com/highwater/highwater/fsm"
)

const (
	// A follower sends the leader a probe every probeInterval. A probe is a request for the leader's log index and
	// digest, from which the follower learns whether its own state is current. The connection is closed if a probe
	// takes longer than probeTimeout.
	probeInterval = 250 * time.Millisecond
	probeTimeout  = 3 * time.Second
	// drainTime is how long the connection to a former leader stays open for outstanding responses.
	drainTime = 2 * time.Second
)

// forwardClient maintains a follower's connection to the leader.
type forwardClient struct {
	node    *routeLayer
	dialErr task.Value[error] // the result of the last dial

	mu   sync.Mutex
	conn *outbound
}

// connect returns the connection to the leader l, dialing in the background if necessary. It returns nil if no leader
// is known, if this node is the leader, or if this node is stopping.
func (f *forwardClient) connect(l *leaderView) *outbound {
	n := f.node
	if !l.known() || l.self || n.ctx.Err() != nil {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	old := f.conn
	if old != nil && !old.broken.Load() {
		if old.to == l.id && old.addr == l.addr {
			return old
		}
		time.AfterFunc(drainTime, old.close)
	}
	f.conn = &outbound{node: n, to: l.id, addr: l.addr, wake: task.NewSignal(), sent: make(map[uint64]*call)}
	if !n.spawn(f.conn.run) {
		f.conn.close()
	}
	return f.conn
}

// outbound is one connection to a leader. It is replaced when it breaks.
type outbound struct {
	node *routeLayer
	to   raft.ServerID
	addr string
	wake task.Signal

	mu     sync.Mutex
	broken atomic.Bool
	conn   net.Conn // nil while dialing
	queue  []*call
	sent   map[uint64]*call // the sent calls by ID, including partly written ones
	lastID uint64

	probe   *call     // the request for the leader's log index and digest that awaits its response, if any
	probeAt time.Time // when the request in the field probe was queued
}

// add queues a call. It returns false if the connection is broken or full.
func (o *outbound) add(c *call) bool {
	o.mu.Lock()
	if n := len(o.queue) + len(o.sent); o.broken.Load() || n >= maxSent || !c.urgent && n >= maxSent*7/8 {
		o.mu.Unlock()
		return false
	}
	c.link = o
	o.queue = append(o.queue, c)
	o.mu.Unlock()
	o.wake.Notify()
	return true
}

// forget stops waiting for a call's outcome, and asks the leader to drop the call if it is still queued.
func (o *outbound) forget(c *call) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.sent[c.id] == c {
		delete(o.sent, c.id)
		w := newCall(request{kind: callWithdraw, urgent: true})
		w.term, w.data = c.term, binary.AppendUvarint(nil, c.id)
		o.queue = append(o.queue, w)
		o.wake.Notify()
	}
}

// close breaks the connection. Unsent calls are not applied, and sent ones have an unknown outcome.
func (o *outbound) close() {
	o.mu.Lock()
	o.broken.Store(true)
	conn, queue, sent := o.conn, o.queue, o.sent
	o.queue, o.sent = nil, nil
	o.mu.Unlock()
	if conn != nil {
		conn.Close()
	}
	finishAll(queue, outcomeNotApplied)
	for _, c := range sent {
		c.finish(outcomeUnknown)
	}
}

// run dials, then writes frames until the connection breaks.
func (o *outbound) run() {
	defer o.close()
	conn, err := o.node.network.DialForward(o.node.ctx, o.to, o.addr)
	o.node.forwardClient.dialErr.Store(err)
	if err != nil {
		o.node.logger.Debug("no connection to the leader", "leader", o.to, "error", err)
		return
	}
	o.mu.Lock()
	o.conn = conn
	o.mu.Unlock()
	if !o.broken.Load() && o.node.spawn(func() { o.read(conn) }) {
		o.write(conn)
	}
}

func (o *outbound) write(conn net.Conn) {
	probe := time.NewTicker(probeInterval)
	defer probe.Stop()
	var batch []*call
	var frame []byte
	o.sendProbe()
	for {
		select {
		case <-o.wake:
		case <-probe.C:
			if !o.sendProbe() {
				return
			}
		case <-o.node.ctx.Done():
			return
		}
		runtime.Gosched() // let the other runnable requests join this frame
		for {
			var ok bool
			if batch, ok = o.take(batch[:0]); !ok {
				return
			}
			if len(batch) == 0 {
				break
			}
			frame = appendRequests(frame[:0], batch)
			conn.SetWriteDeadline(time.Now().Add(frameTimeout))
			if _, err := conn.Write(frame); err != nil {
				return
			}
			if cap(frame) > 2*fullFrame {
				frame = nil
			}
		}
	}
}

// take moves up to one frame of queued calls, all for the same term, to batch, and records them as sent. It returns
// false if the connection is broken.
func (o *outbound) take(batch []*call) ([]*call, bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.broken.Load() {
		return batch, false
	}
	urgentFirst(o.queue, fullFrame)
	size, n := 0, 0
	for _, c := range o.queue {
		if len(batch) > 0 && (size >= fullFrame || c.term != batch[0].term) {
			break
		}
		n++
		if !c.take() {
			continue
		}
		size += len(c.data)
		o.lastID++
		c.id = o.lastID
		o.sent[c.id] = c
		batch = append(batch, c)
	}
	o.queue = slices.Delete(o.queue, 0, n)
	return batch, true
}

// sendProbe queues a probe, which asks the leader for its log index and digest, unless an earlier probe still awaits
// its response. It returns false if that earlier probe has timed out.
func (o *outbound) sendProbe() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.probe == nil {
		own := o.node.digest()
		o.probe, o.probeAt = newCall(request{kind: callProbe}), time.Now()
		o.probe.term, o.probe.link = o.node.leader.current().term, o
		o.probe.data = binary.AppendUvarint(binary.AppendUvarint(nil, own.index), own.digest)
		o.queue = append(o.queue, o.probe)
		o.wake.Notify()
	}
	return time.Since(o.probeAt) < probeTimeout
}

// read delivers outcomes until the connection breaks or a frame is malformed.
func (o *outbound) read(conn net.Conn) {
	defer o.close()
	r := bufio.NewReaderSize(conn, 64<<10)
	for {
		frame, err := readFrame(r)
		if err != nil {
			o.node.spawn(func() { o.node.transport.Suspect(o.node.ctx, o.to, o.addr) })
			return
		}
		if err := o.outcomes(frame); err != nil {
			o.node.logger.Error("closing the connection to the leader", "leader", o.to, "error", err)
			return
		}
	}
}

func (o *outbound) outcomes(frame []byte) error {
	f := frameReader{b: frame}
	for f.more() {
		id, got, data := f.uvarint(), outcome(f.byte()), f.bytes()
		if f.err != nil {
			break
		}
		if got < outcomeDone || got > outcomeRefused {
			return fmt.Errorf("invalid outcome %d", got)
		}
		o.mu.Lock()
		c := o.sent[id]
		delete(o.sent, id)
		isProbe := c != nil && c == o.probe
		at := o.probeAt
		if isProbe {
			o.probe = nil
		}
		o.mu.Unlock()
		switch {
		case id == noticeID:
			if err := o.handleNotice(data); err != nil {
				return err
			}
		case c == nil: // the caller has given up
		case isProbe && got == outcomeDone:
			if err := o.handleProbeResponse(c.term, at, data); err != nil {
				return err
			}
		case !isProbe:
			if got == outcomeDone || got == outcomeRefused {
				c.raw = data
			}
			c.finish(got)
		}
	}
	return f.finish()
}

// handleNotice handles the leader's message that a queued acquire has its result. It delivers that committed result to
// the waiting request, before this node has applied the entry.
func (o *outbound) handleNotice(data []byte) (err error) {
	var s fsm.Settled
	n := copy(s.Request[:], data)
	if s.Result, err = fsm.DecodeResult(data[n:]); err == nil {
		o.node.waits.settle([]fsm.Settled{s}, true)
	}
	return err
}

// handleProbeResponse records what the leader has reported about its state: the log index, the digest, and how long ago
// the state was last known to be current.
func (o *outbound) handleProbeResponse(term uint64, sent time.Time, data []byte) error {
	f := frameReader{b: data}
	index, age, digest := f.uvarint(), f.uvarint(), f.uvarint()
	if err := f.finish(); err != nil {
		return err
	}
	o.node.divergence.recordProbe(o.to, digestAt{index, digest})
	if age < uint64(unknownAge/time.Millisecond) && !o.node.transport.Refuses(term) {
		o.node.freshness.mark(leaderMark{sent.Add(-time.Duration(age) * time.Millisecond), term, index})
	}
	return nil
}
