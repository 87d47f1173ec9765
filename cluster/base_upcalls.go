package cluster

// upcalls lists every call from a layer of this package to a later layer; see the package comment. Each such call is a
// dependency cycle, so prefer moving code to adding a call. Node.upcalls supplies the functions.
type upcalls struct {
	// From view:
	// observed is called, under leaderWatch.mu, each time that the view of the leader has been read from Raft.
	observed    func(*leaderView)
	established func() bool // reports whether this node leads, and a quorum has confirmed its digest

	// From safety:
	doubted  func()      // called when divergence.doubtedAt has risen
	stepDown func() bool // tries to transfer leadership, and reports whether another node has taken over

	// From lead:
	// repliesTo returns the queue of responses to a follower, or nil if that follower is not connected.
	repliesTo    func(node string) *replies
	whileLeading func(*proposer) // runs in its own goroutine once a new leader has begun to serve

	// From route:
	serveMembers func(*call) // executes a callMembers on the leader

	// From member:
	checkReplication func() error
}
