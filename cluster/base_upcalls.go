package cluster

// upcalls lists every call from a layer of this package to a later layer; see the package comment. Each such call is a
// dependency cycle, so prefer moving code to adding a call. Node.upcalls supplies the functions.
type upcalls struct {
	// Calls made by the view layer. observed is called, under leaderWatch.mu, each time that the current leader and
	// term have been read from Raft.
	observed    func(*leaderView)
	established func() bool // reports whether this node leads, and a quorum has confirmed that its state is correct

	// Calls made by the safety layer.
	doubted  func()      // wakes the leader when a quorum must confirm its state again; see divergence.doubt
	stepDown func() bool // tries to transfer leadership, and reports whether another node has taken over

	// Calls made by the lead layer. repliesTo returns the queue of responses to a follower, or nil if that follower is
	// not connected.
	repliesTo    func(node string) *replies
	whileLeading func(*proposer) // runs in its own goroutine once a new leader has begun to serve

	// Calls made by the route layer.
	serveMembers func(*call) // executes a callMembers on the leader

	// Calls made by the member layer. checkReplication returns why this node is not in step with a leader, or nil.
	checkReplication func() error
}
