package raftnet

// These bytes start a request in Raft's wire format (v1.7.3, net_transport.go), which does not export them. The two
// votes are a candidate's requests, and all others are a leader's.
const (
	appendEntriesRPC  = 0
	requestVoteRPC    = 1
	requestPreVoteRPC = 4
)
