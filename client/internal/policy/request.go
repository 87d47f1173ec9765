package policy

import "time"

// Kind is what a call does.
type Kind string

// The kinds of calls that a client makes to the cluster.
const (
	Read    Kind = "read"
	Write   Kind = "write"   // any write that is not a Wait, Renewal or Release
	Wait    Kind = "wait"    // an acquire that may queue
	Renewal Kind = "renewal" // a renewal of leases or of a session
	Release Kind = "release" // a release, or the withdrawal of an acquire
)

// Request describes a call to the cluster: what it does, and the limits on its retries.
type Request struct {
	Kind Kind
	// Timeout is how long the caller waits, including any time in a resource's queue. It may be Never.
	Timeout time.Duration
	// RetryFor is how long after the call began a new attempt may start. Each endpoint gets one attempt even after that.
	// A client library that has no separate setting for retries sets it to Timeout.
	RetryFor time.Duration
	// Patience, if set, lengthens the usual wait for a response, after which the call is also sent to the next
	// endpoint. It is for calls that are costly to execute twice.
	Patience time.Duration
	// Once forbids a new attempt while an earlier attempt may have been applied. It is for calls that are unsafe to
	// repeat, such as some administrative calls.
	Once bool
}

// Outcome is what an unsuccessful attempt proves.
type Outcome string

// The outcomes of an unsuccessful attempt. All but Unknown and Queued mean that the attempt changed nothing.
const (
	Decided     Outcome = "decided"     // a final refusal, such as lease-held, which also settles the earlier attempts
	Rejected    Outcome = "rejected"    // a refusal that a retry would not change, such as a bad request
	Denied      Outcome = "denied"      // a 403: the API key lacks a permission, so a retry is useless
	KeyUnknown  Outcome = "key-unknown" // a 401 from one node; another node may know the API key
	KeyRefused  Outcome = "key-refused" // a 401 for an API key from a file, which may since have been replaced
	Busy        Outcome = "busy"        // a limit of the node or of the cluster is reached
	Unavailable Outcome = "unavailable" // another attempt may succeed
	Unknown     Outcome = "unknown"     // the attempt may have been applied, or may yet be
	Queued      Outcome = "queued"      // a waiting acquire is still in the queue, and must be resent
)

func (o Outcome) blamesKey() bool { return o == Denied || o == KeyUnknown || o == KeyRefused }

// Failure is the result of an attempt that got neither a success nor a final refusal.
type Failure struct {
	Outcome    Outcome
	RetryAfter time.Duration
	Position   int // the acquire's position in the queue, if Outcome is Queued
}

// Attempt is one HTTP request of a call.
type Attempt struct {
	Number   int // from 1
	Endpoint int
	Sent     time.Duration
	Retry    bool // an earlier attempt failed or got no response; false when a queued acquire is routinely resent
	Hedge    bool // the previous attempt has had no response yet, and stays open
	// Reconnect asks for a new connection: behind a TCP balancer, the idle connections may all lead to a failed node.
	Reconnect bool
}
