package raftnet

import (
	"errors"
	"io"
	"time"

	"github.com/hashicorp/raft"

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
	err := t.NetworkTransport.InstallSnapshot(id, peer.RaftAddress(id, addr), req, resp, data)
	if err != nil {
		t.awaitHeartbeat(id, addr, req.Term)
	}
	return err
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
		response, responded = t.call(rpc)
		return response.Error != nil
	})
	switch {
	case err != nil:
		// The leader retries. Drain the snapshot, because the next request follows it.
		go func() {
			_, _ = io.Copy(io.Discard, rpc.Reader)
			rpc.Respond(nil, err)
		}()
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
