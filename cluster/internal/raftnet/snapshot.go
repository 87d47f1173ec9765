package raftnet

import (
	"errors"
	"io"
	"slices"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/cluster/internal/peer"
	"github.com/highwater/highwater/internal/hint"
)

// InstallSnapshot implements raft.Transport. A transfer continues after its term has ended: the follower needs the
// snapshot under any leader, and starting again in each term could keep it from ever finishing.
func (t *Transport) InstallSnapshot(id raft.ServerID, addr raft.ServerAddress,
	req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader,
) error {
	if err := t.checkTerm(req.Term); err != nil {
		return err
	}
	req.Peers, _ = json.Marshal(t.history()) // only numbers; Raft reads this field only in snapshots of version 0
	err := t.NetworkTransport.InstallSnapshot(id, peer.RaftAddress(id, addr), req, resp, data)
	if err != nil {
		t.awaitHeartbeat(id, addr, req.Term)
	}
	return err
}

// historyIn returns the sender's history, which v0.4.0 and older omit, and the snapshot's last entry.
func historyIn(req *raft.InstallSnapshotRequest) (h member.History) {
	if json.Unmarshal(req.Peers, &h) != nil {
		h = nil
	}
	return append(h, member.Entry{Index: req.LastLogIndex, Term: req.LastLogTerm})
}

// reject responds with an error. It drains a snapshot, because the next request follows it.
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
			// The snapshot hides its skips of terms, and whether it includes everything that this node had.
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
		_ = t.store.TrimHistory() // a failed write stops the node
	}
	switch {
	case err != nil:
		reject(rpc, err) // the leader retries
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
		// Until it restarts, Raft would vote by the last index of the discarded log. The leader gets no
		// acknowledgement.
		t.store.Fail(hint.With(errors.New("a received snapshot replaced a diverged log"), "start the node again"))
		return false
	default:
		rpc.RespChan <- response
	}
	return true
}
