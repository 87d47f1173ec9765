package cluster

// upcalls lists every call from a layer of this package to a later layer; see the package comment. Each such call is a
// dependency cycle, so prefer moving code to adding a call. Node.upcalls supplies the functions.
type upcalls struct {
	// The files view_*.go, which track the leader, make these calls.
	//
	// observed is called, under leaderWatch.mu, each time that the current leader and term have been read from Raft.
	observed    func(*leaderView)
	established func() bool // reports whether this node leads, and a quorum has confirmed that its state is correct

	// The files safety_*.go, whose checks can refuse requests, make these calls.
	doubted  func()      // if this node leads, makes it ask a quorum to confirm its state again
	stepDown func() bool // tries to transfer leadership, and reports whether another node has taken over

	// The files lead_*.go, which append to the log, make these calls.
	//
	// repliesTo returns the queue of responses to a follower, or nil if that follower is not connected.
	repliesTo    func(node string) *replies
	whileLeading func(*proposer) // runs in its own goroutine once a new leader has begun to serve

	// The files route_*.go, which carry requests to the leader, make this call.
	serveMembers func(*call) // executes a request about the cluster's members, on the leader

	// The files member_*.go, which change the members, make this call.
	//
	// checkReplication returns why this node is not in step with a leader, or nil.
	checkReplication func() error
}
