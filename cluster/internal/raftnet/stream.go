package raftnet

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/peer"
	"github.com/highwater/highwater/cluster/internal/task"
)

// Raft replicates an entry only after the leader has written it, and has one request per follower in flight. A commit
// would thus wait for two fsyncs in a row, and for the previous request's round trip. Raft's own pipeline can deadlock,
// and would bypass this package's rules.
//
// So once a follower's log is known to match, a stream sends it each further entry as soon as the leader starts to write
// it. Raft still makes its requests, but they are not sent: each is shortened to what the stream has had acknowledged.
// Raft therefore counts each node, the leader included, only after that node's fsync. Whatever else can happen, Raft
// handles with requests of its own: a rejection, a broken connection, a snapshot or a membership change.
//
// A follower can have entries that the leader loses in a crash. That is safe because a restarted node never leads in
// the same term again, and a failed write stops the node (Ongaro's dissertation, section 10.2.1).

const (
	// sparePause is how long the leader delays new entries to a follower if the last ones were committed without that
	// follower, so that more entries share one write. A follower that is over spareLag entries behind is not delayed.
	sparePause = 10 * time.Millisecond
	spareLag   = 4
	// streamCheck is how often an idle stream checks that it is still needed, and the pause after a failed dial.
	streamCheck = time.Second
	// maxBacklog limits how far a follower's disk may fall behind its stream of entries. The stream is closed if the
	// disk would need more than two round trips plus maxBacklog to write the requests in flight.
	maxBacklog = 100 * time.Millisecond
	// entryOverhead is about how many bytes an entry takes in addition to its data.
	entryOverhead = 64
)

// stream replicates commands to one follower, within one term. Its fields are guarded by the follower's mutex.
//
// Each stream has its own limits on the requests and bytes in flight, and reads the log at its own pace. A slow
// follower therefore does not delay the others. New entries pile up while its stream is at a limit, and are then sent
// in one larger request.
type stream struct {
	transport *Transport
	follower  *follower
	id        raft.ServerID
	addr      raft.ServerAddress
	header    raft.AppendEntriesRequest // the fields that all requests have in common
	wake      task.Signal               // wakes the goroutine that sends entries
	changed   sync.Cond                 // wakes the callers of await

	conn           *appendConn // nil until the stream is connected
	closed         bool
	acked          uint64 // the follower's log matches up to this index
	ackedAt        time.Time
	lastWrite      time.Duration // how long the follower took for the last acknowledged request
	sent, sentTerm uint64        // the last entry that is acknowledged or in flight
	inFlight       []sentAppend
	bytes          int    // the size of the requests in flight
	stuckAt        uint64 // the index of an entry that the stream cannot send, such as a configuration; or 0
	pausedUntil    time.Time
}

// sentAppend is a request without a response yet.
type sentAppend struct {
	last  uint64
	bytes int
	full  bool // with this request, the bytes in flight reached the follower's limit
	at    time.Time
}

// continueStream makes the follower's stream continue after req, which the follower has accepted. It starts a stream if
// there is none. f.mu must be held.
func (t *Transport) continueStream(f *follower, id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest) {
	s := f.stream
	if !s.serves(addr, req.Term) {
		s.close()
		s = &stream{
			transport: t, follower: f, id: id, addr: addr, wake: task.NewSignal(), changed: sync.Cond{L: &f.mu},
			header: raft.AppendEntriesRequest{RPCHeader: req.RPCHeader, Term: req.Term},
		}
		f.stream = s
		go s.run()
	}
	last := req.Entries[len(req.Entries)-1]
	s.acked = max(s.acked, last.Index)
	if s.sent < last.Index {
		s.sent, s.sentTerm = last.Index, last.Term
	}
	s.wake.Notify()
}

// serves reports whether s, which may be nil, is open for that address and term.
func (s *stream) serves(addr raft.ServerAddress, term uint64) bool {
	return s != nil && !s.closed && s.addr == addr && s.header.Term == term
}

// await waits until the follower has acknowledged index. It returns false if the stream will not deliver that entry.
func (s *stream) await(index uint64) bool {
	for !s.closed && s.conn != nil && s.acked+1 == index && s.stuckAt != index {
		s.changed.Wait()
	}
	return !s.closed && s.acked >= index
}

// close ends s, which may be nil.
func (s *stream) close() {
	if s != nil && !s.closed {
		s.closed = true
		s.changed.Broadcast()
		s.wake.Notify()
		if s.conn != nil {
			go s.conn.Close() // in the background, because closing TLS sends an alert, which can block
		}
	}
}

// run connects, and then sends until the stream ends.
func (s *stream) run() {
	t, f := s.transport, s.follower
	check := time.NewTicker(streamCheck)
	defer check.Stop()
	defer func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		s.close()
	}()
	raw, err := t.layer.Dial(peer.RaftAddress(s.id, s.addr), rpcTimeout)
	if err != nil {
		select {
		case <-check.C:
		case <-t.ctx.Done():
		}
		return
	}
	conn := newAppendConn(raw)
	defer conn.Close()
	f.mu.Lock()
	s.conn = conn
	f.mu.Unlock()
	go s.receive(conn)
	for s.sendNext(conn) {
		select {
		case <-s.wake:
		case <-check.C:
			if !t.replicates(s.id, s.addr, s.header.Term) {
				return
			}
		case <-t.ctx.Done():
			return
		}
	}
}

// sendNext sends one request if there are entries and room for them. It returns false if the stream must end.
func (s *stream) sendNext(conn *appendConn) bool {
	t, f, req := s.transport, s.follower, s.header
	f.mu.Lock()
	if pause := time.Until(s.pausedUntil); pause > 0 {
		f.mu.Unlock()
		time.Sleep(pause)
		f.mu.Lock()
	}
	req.PrevLogEntry, req.PrevLogTerm = s.sent, s.sentTerm
	room := min(f.limit, t.maxBytes) - s.bytes
	closed, blocked := s.closed, room <= 0 || len(s.inFlight) >= f.window() || s.stuckAt == s.sent+1
	f.mu.Unlock()
	if closed || blocked {
		return !closed
	}

	last, sendable := t.lastIndex(req.Term), t.sendableTo(s.id, &req)
	var size int
	var stuckAt uint64
	req.Entries, size, stuckAt = t.commands(req.PrevLogEntry+1, min(last, sendable), req.Term, room)
	req.LeaderCommitIndex = t.raft().CommitIndex()
	// Check that this node still leads only now, after reading the log. If it was deposed during the read, the request
	// could mix its own entries with its successor's.
	if t.checkTerm(req.Term) != nil {
		return false
	}

	f.mu.Lock()
	s.stuckAt = stuckAt
	if stuckAt != 0 {
		s.changed.Broadcast()
	}
	// Some entries could not be sent yet, because a nonvoter gets entries only once they are committed. Nothing signals
	// a commit, so try again after pollInterval.
	if last > max(sendable, lastIndexOf(&req)) {
		s.pausedUntil = time.Now().Add(pollInterval)
		s.wake.Notify()
	}
	// Send the request only if it still follows the last entry that was sent. While the log was being read, Raft may
	// have sent entries in a request of its own, which moves s.sent.
	send := len(req.Entries) > 0 && s.sent == req.PrevLogEntry
	if send {
		s.sent, s.sentTerm, s.bytes = lastIndexOf(&req), req.Entries[len(req.Entries)-1].Term, s.bytes+size
		if s.inFlight = append(s.inFlight, sentAppend{s.sent, size, size >= room, time.Now()}); len(s.inFlight) == 1 {
			s.setDeadline()
		}
	}
	f.mu.Unlock()
	return !send || conn.send(&req) == nil
}

// setDeadline sets the deadline for the response to the oldest request. The deadline also ends a blocked write, because
// receive then closes the stream.
func (s *stream) setDeadline() {
	var deadline time.Time
	if len(s.inFlight) > 0 {
		deadline = time.Now().Add(rpcTimeout + transferTime(s.inFlight[0].bytes))
	}
	_ = s.conn.SetReadDeadline(deadline) // fails only on a closed connection
}

// receive handles responses until one is not an acknowledgement, and then closes the stream. Raft's next request finds
// the cause of the failure.
func (s *stream) receive(conn *appendConn) {
	f := s.follower
	for open := true; open; {
		resp, err := conn.receive()
		f.mu.Lock()
		if open = err == nil && resp.Success && resp.Term == s.header.Term && len(s.inFlight) > 0; open {
			s.acknowledge()
		} else if !s.closed {
			f.limit = minAppendBytes
			s.close()
		}
		f.mu.Unlock()
	}
}

// acknowledge records that the follower has stored the oldest request in flight.
func (s *stream) acknowledge() {
	f, done, now := s.follower, s.inFlight[0], time.Now()
	s.inFlight = s.inFlight[:copy(s.inFlight, s.inFlight[1:])]
	s.bytes -= done.bytes
	s.setDeadline()
	// Estimate the follower's write time. It handles one request at a time, so it began this request on arrival or at
	// the end of the previous request.
	took := min(now.Sub(done.at)-f.roundTrip, now.Sub(s.ackedAt))
	f.writes.add(took)
	if s.backlogged(took - transferTime(done.bytes)) {
		// The follower's disk has become too slow for the queued requests. Close the stream, so that Raft sends all
		// their entries in one request, which needs a single write. The queued requests become harmless duplicates.
		// Also forget the earlier, faster write times, which no longer describe the disk.
		f.writes = samples{}
		f.writes.add(took)
		s.close()
		return
	}
	f.limit = nextLimit(f.limit, done.full, now.Sub(done.at), nil)
	s.acked, s.ackedAt = max(s.acked, done.last), now
	if len(s.inFlight) == 0 && f.window() == 1 && s.transport.isSpareFollower(done.last) {
		s.pausedUntil = now.Add(sparePause)
	}
	s.changed.Broadcast()
	if s.transport.lastIndex(s.header.Term) > s.sent {
		s.wake.Notify()
	}
}

// backlogged records how long a write took, and reports whether the follower's disk has become too slow for the
// requests in flight. It uses the faster of the last two writes, because one slow write says nothing about the next.
func (s *stream) backlogged(write time.Duration) bool {
	each := min(write, s.lastWrite)
	s.lastWrite = write
	return len(s.inFlight) > 2 && time.Duration(len(s.inFlight))*each > 2*s.follower.roundTrip+maxBacklog
}

// isSpareFollower reports whether a follower whose log now ends at last is nearly current, and its entries were
// committed without it. The leader briefly pauses the stream to such a follower, so that its next entries share one
// message and one fsync. If another follower fails or slows down meanwhile, one commit waits for the rest of the pause.
// The quorum then needs this follower, so it is not paused again.
func (t *Transport) isSpareFollower(last uint64) bool {
	r := t.raft()
	return last <= r.CommitIndex() && r.LastIndex() <= last+spareLag
}
