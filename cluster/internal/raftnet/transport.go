package raftnet

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/cluster/internal/peer"
	"github.com/highwater/highwater/cluster/internal/storage"
	"github.com/highwater/highwater/cluster/internal/task"
)

const (
	// rpcTimeout bounds a small RPC. A large one gets more; see pacedConn.
	rpcTimeout = 2 * time.Second
	// poolSize is the number of idle connections kept per node.
	poolSize = 3
)

// Transport is a raft.Transport that talks only to the server ID that Raft names in each call, never to
// another node with the same name or address.
type Transport struct {
	*raft.NetworkTransport
	// Trusted reports whether this node is sure to have every entry and vote that it ever stored. Set it before Raft
	// starts; see trust.go.
	Trusted func() bool
	// MayCampaignUntrusted is called before an election that needs the vote of a node which may have lost entries or
	// votes. It reports whether this node, whose log ends with last, may campaign, or must wait for a voter with a
	// better log. Set it before Raft starts; see trust.go.
	MayCampaignUntrusted func(last member.Entry) bool
	// PeerTrusted reports whether the peer that sent a status is sure to have every entry and vote that it ever stored.
	// Set it before Raft starts.
	PeerTrusted func(peer.Status) bool
	// Chosen is called when an operator transfers leadership to this node. Set it before Raft starts.
	Chosen func()

	network       *peer.Network
	store         *storage.Store
	raft          func() *raft.Raft
	timeout       time.Duration
	logger        hclog.Logger
	received      chan raft.RPC
	heartbeats    chan raft.RPC            // copies for Raft of heartbeats that the transport has acknowledged
	heardAt       task.Value[time.Time]    // when this node last acknowledged its leader's heartbeat
	ledIn         atomic.Uint64            // the latest term that is known to have had a leader
	abstainUntil  task.Value[time.Time]    // after a step-down, the time until which this node does not campaign
	evidence      atomic.Pointer[evidence] // the latest finding that a leader is gone; see Suspect
	followers     sync.Map                 // maps raft.ServerID to *follower
	id            raft.ServerID
	layer         raft.StreamLayer
	maxBytes      int                         // the limit of bytes in flight to each follower
	writing       atomic.Pointer[[]*raft.Log] // the entries of this node's latest write as a leader
	window        task.Value[Window]
	timer         electionTimer
	branch        branch
	trust         trust
	own           ownEntries
	reconfiguring sync.Mutex
	ctx           context.Context // done after Close
	cancel        context.CancelFunc
	receiving     sync.WaitGroup
}

// Check at compile time that Transport has these optional interfaces. Raft finds them by type assertion, and would
// silently do without them.
var (
	_ raft.WithPreVote = (*Transport)(nil)
	_ raft.WithClose   = (*Transport)(nil)
)

// New returns a Transport on n. running returns nil until Raft has started; timeout is its election timeout.
func New(
	n *peer.Network, st *storage.Store, running func() *raft.Raft, timeout time.Duration, logger hclog.Logger,
) *Transport {
	t := &Transport{
		network:              n,
		store:                st,
		raft:                 running,
		timeout:              timeout,
		logger:               logger,
		received:             make(chan raft.RPC),
		heartbeats:           make(chan raft.RPC, 1),
		id:                   st.Identity().ServerID(),
		maxBytes:             maxAppendBytes,
		Trusted:              func() bool { return true },
		MayCampaignUntrusted: func(member.Entry) bool { return true },
		PeerTrusted:          func(peer.Status) bool { return true },
		Chosen:               func() {},
		timer:                electionTimer{timeout: timeout},
	}
	t.layer = admittingLayer{n.RaftLayer(), t}
	t.NetworkTransport = raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream:  pacedLayer{t.layer},
		MaxPool: poolSize,
		Timeout: rpcTimeout,
		Logger:  logger,
	})
	t.ctx, t.cancel = context.WithCancel(context.Background())
	t.window.Store(windowFor(0, 0))
	t.receiving.Go(t.receive)
	return t
}

// Close implements raft.WithClose. Once it returns, the transport no longer writes to the store.
func (t *Transport) Close() error {
	t.cancel()
	defer t.receiving.Wait()
	return t.NetworkTransport.Close()
}

// Reconfigure changes settings of the running Raft, which does not synchronize concurrent changes itself.
func (t *Transport) Reconfigure(change func(*raft.ReloadableConfig)) error {
	t.reconfiguring.Lock()
	defer t.reconfiguring.Unlock()
	config := t.raft().ReloadableConfig()
	change(&config)
	return t.raft().ReloadConfig(config)
}

// Consumer implements raft.Transport.
func (t *Transport) Consumer() <-chan raft.RPC { return t.received }

// members returns the latest configuration, which is empty until Raft runs.
func (t *Transport) members() member.List { return member.Of(t.raft()) }

// header identifies this node in a message that Raft did not create.
func (t *Transport) header() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(t.id), Addr: []byte(t.network.Addr())}
}

// receive passes incoming RPCs to Raft until the transport is closed. It refuses requests from a log that contradicts
// this node's committed entries, and adjusts some other requests before Raft sees them.
func (t *Transport) receive() {
	for {
		select {
		case rpc := <-t.NetworkTransport.Consumer():
			if t.refuseOtherBranch(rpc) {
				continue
			}
			switch req := rpc.Command.(type) {
			case *raft.InstallSnapshotRequest:
				if !t.install(rpc, req) {
					return
				}
				continue
			case *raft.RequestPreVoteRequest:
				go t.preVote(rpc, req)
				continue
			case *raft.RequestVoteRequest:
				t.relaxVoteChecks(req)
				if response, ok := t.call(rpc); ok {
					rpc.RespChan <- t.markUntrusted(response)
				}
				continue
			case *raft.TimeoutNowRequest:
				if string(req.Addr) != automaticMark {
					t.Chosen()
				}
			case *raft.AppendEntriesRequest:
				t.noteLeader(req.Term)
				limitCommit(req)
				t.dropCompacted(req)
				if len(req.Entries) > 0 {
					// Keep the request, so that committedWith can find its commit index when Raft stores its entries.
					t.branch.received.Store(req)
				}
			}
			t.pass(rpc)
		case rpc := <-t.heartbeats:
			t.pass(rpc)
		case <-t.ctx.Done():
			return
		}
	}
}

func (t *Transport) pass(rpc raft.RPC) {
	select {
	case t.received <- rpc:
	case <-t.ctx.Done():
	}
}

// passIf creates an RPC from req, as if another node had sent it, hands it to this node's Raft, and waits until the
// request is handled. It polls for a moment at which Raft is idle and ok returns true. It returns false if ok fails, or
// the transport is closed, before that moment.
//
// The request is never queued, because ok could be outdated by the time Raft took it. Raft might then handle it just
// after a real candidate's request, and depose that candidate.
func (t *Transport) passIf(req any, ok func() bool) bool {
	responses := make(chan raft.RPCResponse, 1)
	for ok() {
		select {
		case t.received <- raft.RPC{Command: req, RespChan: responses}:
			select {
			case <-responses:
			case <-t.ctx.Done():
			}
			return true
		default:
			if !task.Sleep(t.ctx, time.Millisecond/4) {
				return false
			}
		}
	}
	return false
}

// call passes an RPC to Raft, and returns the response instead of sending it. It returns false after Close.
func (t *Transport) call(rpc raft.RPC) (raft.RPCResponse, bool) {
	responses := make(chan raft.RPCResponse, 1)
	rpc.RespChan = responses
	t.pass(rpc)
	select {
	case response := <-responses:
		return response, true
	case <-t.ctx.Done():
		return raft.RPCResponse{}, false
	}
}

// retryStale retries a call that failed on a pooled connection to a node that has since restarted. A
// candidate would otherwise miss that node's vote for a whole round.
func retryStale(call func() error) error {
	err := call()
	for left := poolSize; left > 0 && isStale(err); left-- {
		err = call()
	}
	return err
}

func isStale(err error) bool {
	if codec, ok := err.(interface{ Cause() error }); ok { // go-msgpack's errors have no Unwrap
		err = codec.Cause()
	}
	return errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}
