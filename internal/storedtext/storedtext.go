// Package storedtext holds the error text that is part of the replicated state.
//
// The state machine stores results under idempotency keys, where they count towards a replicated byte limit. Nodes
// of different versions must therefore produce the same bytes. Never edit a constant: reword it in Display instead.
package storedtext

// These are the details and hints of the errors that the state machine stores. Some are formats for package fmt.
const (
	Held                 = "another holder has the lease"
	LockDelay            = "nobody holds the lease, and its lock delay is not over"
	Queued               = "others wait for it, and the first of them cannot have it yet"
	MinHold              = "the resource is in its minimum hold"
	PoolFull             = "all slots of the pool are held"
	FreedTooLate         = "the wait was over when the resource became free"
	NotHeld              = "nobody holds the resource"
	LeaseEnded           = "the lease with token %d has ended"
	LeaseRestored        = "token %d is from before a restore, so its lease cannot be renewed"
	TokenNotIssued       = "token %d has not been issued"
	TokenOfOtherResource = "token %d was granted for another resource"
	ForeignLease         = "the lease was acquired with another API key: " +
		"it takes that one, or the right operate on all of its resources"
	ForeignSession       = "the session was made with another API key: it takes that one, or the right operate:*"
	SessionEnded         = "the session has ended, and its leases with it"
	TTLOnSession         = "must not be given: the lease lives as long as its session"
	WaitInBatch          = "must not be given in a batch"
	ResourceCount        = "must be 1 to %d names"
	RequestIDMissing     = "must be there where there is a wait or a key"
	RequestIDTaken       = "is another's: it must be drawn at random"
	RestoredWhileWaiting = "the cluster was restored from a backup while the request waited"
	SequenceFrozen       = "the sequence is frozen since a restore: an operator must name its next value"
	SequenceExists       = "the sequence exists: its next value cannot be named any more"
	SequenceUnknown      = "the sequence does not exist"
	SequenceExhausted    = "fewer values are left below 10^15 than were asked for"
	TokensExhausted      = "the last token, 10^15 - 1, has been issued"
	NoFloor              = "nothing is granted before the cluster has a token floor"
	FloorPending         = "nothing is granted before the token floor is in force"
	RateLimit            = "the rate limit is reached: %d numbers a second above the token floor"
	LeaseLimit           = "the limit of %d live leases is reached"
	SequenceLimit        = "the limit of %d sequences is reached"
	MemoryLimit          = "the cluster is near its memory limit"
	MemoryShare          = ", and API key %s has used its share"
	MemoryHint           = "release leases, send fewer requests, or give every node more memory"
	Quota                = "API key %s would exceed its quota of %s (%d)"
	QuotaHint            = "free some %s, or ask an operator to raise the quota"
	LevelTooLow          = "the operation requires feature level %d, but the cluster is at %d"
	LevelHint            = "upgrade every node first"
)

// Display maps a stored detail to the wording that users see, where that differs.
var Display = map[string]struct{ Detail, Procedure string }{
	LockDelay:    {Detail: "the resource is in its lock delay"},
	Queued:       {Detail: "the resource is reserved for an earlier waiter"},
	FreedTooLate: {Detail: "the wait timed out just as the resource became free"},
	ForeignLease: {"the lease belongs to another API key",
		"use that key, or one with operate permission on all its resources"},
	ForeignSession: {"the session belongs to another API key", "use that key, or one with permission operate:*"},
	SessionEnded:   {Detail: "the session has ended, so its leases are lost"},
	SequenceFrozen: {"the sequence was frozen by a restore",
		"set its next value with: highwater sequence start NAME VALUE"},
	SequenceExists:    {Detail: "cannot set the start of an existing sequence"},
	SequenceExhausted: {Detail: "the requested range exceeds the maximum value, 10^15 - 1"},
	NoFloor:           {Detail: "the cluster has no token floor yet"},
	FloorPending:      {Detail: "grants are paused until the token floor takes effect"},
}
