package raftnet

// These bytes start a request in Raft's wire format (v1.7.3, net_transport.go), which does not export them. A candidate
// sends requestVoteRPC and requestPreVoteRPC. Every other kind of request comes from a leader.
const (
	appendEntriesRPC  = 0
	requestVoteRPC    = 1
	requestPreVoteRPC = 4
)
