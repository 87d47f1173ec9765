// Package cluster is one Raft node of a Highwater cluster. [Open] starts a [Node], and any node accepts any request.
//
// The package is machinery of the server. Its API can change in any release. Applications use package
// client, and client/clienttest in their tests.
//
// # Layers
//
// A file's name gives its layer. Each layer uses only itself and those listed before it, which a test enforces. From
// base to member, each layer has a struct that embeds the previous layer's. A component, such as the snapshotter,
// points to the struct of the earliest layer that has all it needs. The few calls to later layers are listed in the
// struct upcalls.
//
//	call_*    One attempt of a request, and its frames, queues and waits
//	base_*    Configuration, errors, goroutines, and the handles of storage, network and Raft
//	view_*    What the node knows of the leader, the age of its state, trust and the clocks
//	safety_*  Checks that can refuse requests or delay an election
//	lead_*    Appending to the log
//	route_*   Carrying a request to the leader, until its outcome is known
//	member_*  Changing the members and the leader
//	op_*      The operations of Node
//	the rest  Wiring, snapshots, reports and recovery
//
// A linearizable read writes nothing of its own to the log. It waits for an entry that is proposed after the read
// arrived, and is served from the state after that entry.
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
// another, so a leader can safely be paused at any point. Otherwise, a node that lost and regained leadership between
// stamping and storing an entry would commit an outdated time.
//
// # Trust
//
// A node cannot tell a restart from a start on an earlier copy of its directory, which lacks later entries and votes.
// A node is trusted while it is sure to have every entry and vote that it ever stored. A restarted node is untrusted.
// It gains trust when it has caught up with a serving leader (trustGainedIn), and loses trust when a later leader
// replaces part of its log (TrustLostIn). A node that starts on an empty directory has nothing to forget, so its votes
// are trusted from the start.
//
// An election that needs an untrusted node's vote may follow a restore, so it takes precautions. The candidate first
// gives voters with more recent logs time to win (safety_branch.go), and skips terms (internal/raftnet/trust.go). The
// winner discards the requests that it appended as an earlier leader but could not commit
// (internal/raftnet/discard.go), and advances the token floor (lead_floor.go).
//
// A leader that is already elected sends nothing to an untrusted node until a quorum without that node has confirmed
// the term (internal/raftnet/admission.go). docs/internals/restored-nodes.md gives the reasons for these rules.
//
// # Divergence
//
// Nodes compare digests of their states. A node that a majority contradicts stops serving (safety_divergence.go), and a
// leader serves only while a quorum has confirmed its digest (lead_confirm.go) and it makes progress (lead_term.go).
//
// The internal packages hold storage, peer networking, the Raft transport and bootstrap. See
// docs/internals/architecture.md.
package cluster
