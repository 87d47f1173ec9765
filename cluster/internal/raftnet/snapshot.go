package raftnet

import (
	"context"
	"encoding/json/v2"
	"errors"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/cluster/internal/peer"
	"github.com/highwater/highwater/cluster/internal/task"
	"github.com/highwater/highwater/internal/hint"
)

// transferTimeout is how long an outgoing snapshot may make no progress before the leader abandons it. One write can
// block for several seconds: Raft writes 256 KiB at a time, which takes 2 s on the slowest supported link, and the
// kernel may accept nothing until it has room for several writes.
//
// Behind a proxy with large buffers, a write can block for much longer although the transfer advances. So the timeout
// doubles with each abandoned snapshot, up to maxDoublings times, until a snapshot arrives.
const (
	transferTimeout = 10 * time.Second
	maxDoublings    = 5
)

// InstallSnapshot implements raft.Transport. A transfer continues after its term has ended: the follower needs the
// snapshot under any leader, and starting again in each term could keep it from ever finishing.
func (t *Transport) InstallSnapshot(id raft.ServerID, addr raft.ServerAddress,
	req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader,
) error {
	if err := t.checkTerm(req.Term); err != nil {
		return err
	}
	// Send the summary of this node's committed entries, with which the follower detects a diverged log. The field
	// Peers is free for that, because Raft reads it only in snapshots of version 0. Marshal cannot fail.
	req.Peers, _ = json.Marshal(t.history())
	ctx, stop := context.WithCancel(t.ctx)
	sending := &transfer{data: data}
	sending.readAt.Store(time.Now())
	go t.abandonIfStalled(ctx, id, addr, req.Term, sending)
	err := t.NetworkTransport.InstallSnapshot(id, peer.RaftAddress(id, addr), req, resp, sending)
	stop()
	if err != nil {
		t.awaitHeartbeat(id, addr, req.Term)
		return err
	}
	t.follower(id).abandoned.Store(0)
	return nil
}

// transfer reads the data of an outgoing snapshot, and tracks its progress. Each read shows that the connection has
// accepted the previous data.
type transfer struct {
	data   io.Reader
	readAt task.Value[time.Time]
	sent   atomic.Bool // the connection has taken all of the snapshot's data
}

func (s *transfer) Read(p []byte) (int, error) {
	n, err := s.data.Read(p)
	s.readAt.Store(time.Now())
	s.sent.Store(err != nil)
	return n, err
}

// abandonIfStalled closes the connections to a follower whose snapshot makes no progress, until ctx ends. Raft's only
// deadline grows with the snapshot's size, and Raft sends that follower nothing else meanwhile. If the follower's
// machine died without closing the connection, the follower would thus stay behind for minutes after its return.
//
// Once all data is sent, the follower may need long to install it, so its responses to heartbeats count as progress. A
// transfer from an earlier term is left alone, because it does not block the current leader's replication.
func (t *Transport) abandonIfStalled(ctx context.Context, id raft.ServerID, addr raft.ServerAddress, term uint64, s *transfer) {
	f := t.follower(id)
	timeout := transferTimeout << min(f.abandoned.Load(), maxDoublings)
	for task.Sleep(ctx, transferTimeout/10) && t.replicates(id, addr, term) {
		idle := time.Since(s.readAt.Load())
		if s.sent.Load() {
			f.mu.Lock()
			idle = min(idle, time.Since(f.heartbeatAt))
			f.mu.Unlock()
		}
		if idle > timeout {
			t.logger.Warn("abandoning a snapshot that makes no progress", "node", member.NodeID(id), "since", timeout)
			f.abandoned.Add(1)
			t.network.Disconnect(id)
			return
		}
	}
}

// historyIn returns the committed entries that a snapshot's sender has listed in req.Peers, followed by the snapshot's
// last entry. The receiver compares them with its own, to detect a diverged log.
func historyIn(req *raft.InstallSnapshotRequest) (h member.History) {
	if json.Unmarshal(req.Peers, &h) != nil {
		h = nil
	}
	return append(h, member.Entry{Index: req.LastLogIndex, Term: req.LastLogTerm})
}

// reject responds to an RPC with an error. If the RPC carries a snapshot, reject reads and discards the data first,
// because the next request follows it on the connection.
func reject(rpc raft.RPC, err error) {
	go func() {
		if rpc.Reader != nil {
			_, _ = io.Copy(io.Discard, rpc.Reader)
		}
		rpc.Respond(nil, err)
	}()
}

// watchedReader calls stalled if one read takes longer than rpcTimeout. Raft reads an incoming snapshot on its main
// goroutine without a deadline, so a frozen sender would block this node's vote for its successor.
type watchedReader struct {
	io.Reader
	stalled func()
}

func (r watchedReader) Read(p []byte) (int, error) {
	defer time.AfterFunc(rpcTimeout, r.stalled).Stop()
	return r.Reader.Read(p)
}

// install passes a received snapshot to Raft; see storage.Snapshots. It returns false if Raft must receive no
// more RPCs.
func (t *Transport) install(rpc raft.RPC, req *raft.InstallSnapshotRequest) bool {
	rpc.Reader = watchedReader{rpc.Reader, func() { t.network.Disconnect(raft.ServerID(req.ID)) }}
	var response raft.RPCResponse
	var responded bool
	result, err := t.store.Snapshots.Install(req.LastLogIndex, req.LastLogTerm, func() bool {
		if r := t.raft(); r != nil && req.Term >= r.CurrentTerm() {
			// The snapshot replaces the log, and may lack entries that this node once had. So the node is no longer
			// sure to have everything that it ever stored, and stops being trusted.
			//
			// Nodes detect diverged logs by comparing the entries before and after each large jump in terms. A snapshot
			// does not show those entries, so the sender lists them in the request, and this node stores that list.
			t.trust.lostIn.Store(req.Term)
			covered := slices.DeleteFunc(historyIn(req), func(e member.Entry) bool { return e.Index > req.LastLogIndex })
			if t.store.Commit(0, covered[:len(covered)-1]...) != nil {
				return true
			}
		}
		response, responded = t.call(rpc)
		return response.Error != nil
	})
	if responded {
		// Ignore the error, because a failed write to the store stops the node anyway.
		_ = t.store.TrimHistory()
	}
	switch {
	case err != nil:
		reject(rpc, err) // the installation has failed; the leader will send a snapshot again
	case !responded:
		return false
	case result.Covered:
		t.logger.Info("skipped a snapshot that the log already covers", "index", req.LastLogIndex)
		term := req.Term
		if resp, ok := response.Response.(*raft.InstallSnapshotResponse); ok {
			term = resp.Term
		}
		rpc.Respond(&raft.InstallSnapshotResponse{Term: term, Success: true}, nil)
	case result.Diverged && response.Error == nil:
		// The snapshot has replaced a log that conflicted with it. Stop the node without acknowledging the snapshot,
		// because until a restart, Raft would still compare candidates with the last index of the discarded log.
		t.store.Fail(hint.With(errors.New("a received snapshot replaced a diverged log"), "start the node again"))
		return false
	default:
		rpc.RespChan <- response
	}
	return true
}
