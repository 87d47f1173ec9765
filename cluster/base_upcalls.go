package cluster

// upcalls lists every call from a layer to a later one. Each closes a cycle that the layers otherwise forbid, so prefer
// moving code to adding one. Node.upcalls supplies them.
type upcalls struct {
	// From view:
	observed    func(*leaderView) // called under leaderWatch.mu after each observation
	established func() bool       // this node leads, and a quorum has confirmed its digest

	// From safety:
	doubted  func()      // called when divergence.doubtedAt has risen
	stepDown func() bool // reports whether another node has taken over

	// From lead:
	repliesTo    func(node string) *replies // nil if that follower is not connected
	whileLeading func(*proposer)            // runs concurrently with each established proposer

	// From route:
	serveMembers func(*call) // executes a callMembers on the leader

	// From member:
	checkReplication func() error
}
