// Package cluster is one Raft node of a Highwater cluster. [Open] starts a [Node], and any node accepts any request.
//
// The package is machinery of the server. Its exported API stays compatible, but applications should use package
// client, and client/clienttest in their tests.
//
// # The path of a request
//
//	write.go, read.go, acquire.go   validate it and encode a command or query
//	submit.go                       send it to the leader, retrying until its outcome is known
//	call.go                         one such attempt
//	leader.go                       which node leads
//	forward_*.go, frame.go          carry attempts from a follower to the leader
//	queue.go                        hold attempts until the next entry may start
//	proposer.go                     batch them into one entry, stamp it with authority time, respond
//	window.go                       the entries in flight
//	raft.go                         apply committed entries on every node
//	waits.go                        wake the clients whose queued requests an entry has settled
//	claims.go                       remove the queued requests of dead nodes
//
// A linearizable read waits for an entry without adding bytes to it, and is served from the resulting state.
//
// # Outcomes
//
// A request is applied, certainly not applied, or its outcome is unknown. After an unknown outcome, the node
// retries only what is safe to repeat. Errors are a *lease.Error, whose Applied field tells the last two
// cases apart, or the context's error.
//
// # Time
//
// Authority time is the state machine's clock. A leader continues it from its first entry, using its
// monotonic clock. Each entry names the term that it was stamped in and has no effect if Raft stores it under
// another, so a leader can safely be paused at any point.
//
// # Divergence
//
// Nodes compare digests of their states. One that a majority contradicts stops serving (divergence.go), and a leader
// serves only while a quorum has confirmed its digest (confirm.go) and it makes progress (stall.go).
//
// The internal packages hold storage, peer networking, the Raft transport and bootstrap. See docs/architecture.md.
package cluster
