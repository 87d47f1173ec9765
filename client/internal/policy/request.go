package policy

import "time"

// Kind is what a call does.
type Kind string

// The kinds of calls.
const (
	Read    Kind = "read"
	Write   Kind = "write"   // any write that is not listed below
	Wait    Kind = "wait"    // an acquire that may queue
	Renewal Kind = "renewal" // a renewal of leases or of a session
	Release Kind = "release" // a release, or the withdrawal of an acquire
)

// Request describes a call.
type Request struct {
	Kind Kind
	// Timeout is how long the caller waits, including any time in a resource's queue. It may be Never.
	Timeout time.Duration
	// RetryFor is how long attempts may start, once every endpoint has had an attempt. A client with only one time limit
	// sets it to Timeout.
	RetryFor time.Duration
	// Patience, if set, is the longer hedge delay of a call whose duplicates have a cost.
	Patience time.Duration
	// Once forbids an attempt while another may be applied. Only administrative calls need it.
	Once bool
}

// Outcome is what an unsuccessful attempt proves.
type Outcome string

// The outcomes. All but Unknown and Queued mean that the attempt changed nothing.
const (
	Decided     Outcome = "decided"     // the cluster's state refuses the call, which settles all of its attempts
	Rejected    Outcome = "rejected"    // another attempt would be rejected too
	Denied      Outcome = "denied"      // like Rejected, because the API key lacks a permission
	KeyUnknown  Outcome = "key-unknown" // a 401, although another node may accept the key
	KeyRefused  Outcome = "key-refused" // a 401 for a key from a file, which may since have been replaced
	Busy        Outcome = "busy"        // a limit of the node or of the cluster is reached
	Unavailable Outcome = "unavailable" // another attempt may succeed
	Unknown     Outcome = "unknown"     // the attempt may have been applied, or may yet be
	Queued      Outcome = "queued"      // the wait keeps its place in the queue
)

func (o Outcome) blamesKey() bool { return o == Denied || o == KeyUnknown || o == KeyRefused }

// Failure is the result of an attempt that did not settle its call.
type Failure struct {
	Outcome    Outcome
	RetryAfter time.Duration
	Position   int // the position in the queue, with Queued
}

// Attempt is one HTTP request of a call.
type Attempt struct {
	Number   int // from 1
	Endpoint int
	Sent     time.Duration
	Retry    bool // the attempt follows a failure or silence, unlike a first attempt or a refresh
	Hedge    bool // the attempt follows silence
	// Reconnect asks for a new connection: behind a TCP balancer, the idle connections may all lead to a failed node.
	Reconnect bool
}
