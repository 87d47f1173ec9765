package lease

import (
	"fmt"
	"time"
)

// Code identifies a kind of error. It is the NAME in the problem type urn:highwater:problem:NAME.
type Code string

// The codes, as the HTTP API documents them.
const (
	CodeBadRequest           Code = "bad-request"
	CodeUnauthenticated      Code = "unauthenticated"
	CodeForbidden            Code = "forbidden"
	CodeNotFound             Code = "not-found"
	CodeNotHeld              Code = "not-held"
	CodeTokenUnknown         Code = "token-unknown"
	CodeSequenceUnknown      Code = "sequence-unknown"
	CodeMethodNotAllowed     Code = "method-not-allowed"
	CodeLeaseHeld            Code = "lease-held"
	CodeSequenceExists       Code = "sequence-exists"
	CodeSequenceFrozen       Code = "sequence-frozen"
	CodeRefused              Code = "refused"
	CodeLeaseLost            Code = "lease-lost"
	CodeSessionLost          Code = "session-lost"
	CodeEventsGone           Code = "events-gone"
	CodeTooLarge             Code = "too-large"
	CodeUnsupportedMediaType Code = "unsupported-media-type"
	CodeIdempotencyMismatch  Code = "idempotency-mismatch"
	CodeTooBusy              Code = "too-busy"
	CodeInternal             Code = "internal"
	CodeNoLeader             Code = "no-leader"
	CodeOutcomeUnknown       Code = "outcome-unknown"
	CodeTokensExhausted      Code = "tokens-exhausted"
	CodeSequenceExhausted    Code = "sequence-exhausted"

	// Returned by HTTP guards.
	CodeStaleToken    Code = "stale-token"
	CodeTokenRequired Code = "token-required"
	CodeTokenConflict Code = "token-conflict"
	CodeNoRule        Code = "no-rule"
	CodeDraining      Code = "draining"
	CodeBackendFailed Code = "backend-failed"
)

// Reason refines CodeLeaseHeld, CodeNotHeld, CodeLeaseLost and CodeSessionLost.
type Reason string

// Reasons for CodeLeaseHeld. When a lease is read, CodeNotHeld can have ReasonLockDelay or ReasonMinHold.
const (
	// ReasonHeld: another holder has the lease.
	ReasonHeld Reason = "held"
	// ReasonLockDelay: the last lease has ended without a release, but its lock delay has not. Remaining is the time left.
	ReasonLockDelay Reason = "lock_delay"
	// ReasonMinHold: the last lease has ended, but its minimum hold has not. Remaining is the time left.
	ReasonMinHold Reason = "min-hold"
	// ReasonQueued: the resource is free, but reserved for a waiter that also needs another resource.
	ReasonQueued Reason = "queued"
	// ReasonWaitAgain: this attempt has ended, but the request is still queued. Retry with the same idempotency
	// key within WaitAgainGrace to keep its position.
	ReasonWaitAgain Reason = "wait-again"
)

// Reasons for CodeLeaseLost and CodeSessionLost.
const (
	ReasonReleased     Reason = "released"
	ReasonExpired      Reason = "expired"
	ReasonRevoked      Reason = "revoked"
	ReasonRestored     Reason = "restored"
	ReasonAbandoned    Reason = "abandoned"
	ReasonSessionEnded Reason = "session_ended"
	// ReasonForgotten: the reason is no longer in the history.
	ReasonForgotten Reason = "forgotten"
)

// ReasonFilesDisappeared comes with the CodeNoLeader of a readiness check: the node runs although files of its data
// directory are gone, so that stopping it can lose data.
const ReasonFilesDisappeared Reason = "files_disappeared"

// Applied says what a caller may conclude from a failure.
type Applied string

const (
	// AppliedNo: the request changed nothing and will change nothing.
	AppliedNo Applied = "no"
	// AppliedUnknown: the request may have been applied, or may yet be.
	AppliedUnknown Applied = "unknown"
)

// Error describes a rejected or failed request. Code determines which fields are set.
type Error struct {
	Code   Code
	Detail string

	Field        string        // CodeBadRequest: the invalid parameter
	LowestStart  Token         // CodeBadRequest, if a sequence's start was too low: the lowest start allowed
	Holder       string        // CodeLeaseHeld: who holds the resource
	CurrentToken Token         // CodeLeaseHeld, CodeLeaseLost: the token that now holds the resource
	Remaining    time.Duration // CodeLeaseHeld: time to the holder's deadline; see also ReasonLockDelay, ReasonMinHold
	QueueLength  int           // CodeLeaseHeld: waiters in the resource's queue
	Reason       Reason        // CodeLeaseHeld, CodeNotHeld, CodeLeaseLost, CodeSessionLost: the specific cause
	Waited       time.Duration // CodeLeaseHeld: how long the request was in the queue
	Position     int           // CodeLeaseHeld with ReasonWaitAgain: queue position from 1; 0 if unknown
	BlockedBy    []Blocker     // CodeLeaseHeld: the unavailable resources of a multi-resource acquire
	SupersededBy Token         // CodeLeaseLost: the token of the resource's next lease, if known
	Oldest       EventID       // CodeEventsGone: the oldest retained event
	HighWater    Token         // CodeStaleToken: the resource's mark
	Limit        string        // CodeTooBusy: the metrics label of the limit that was reached; not sent over HTTP
	Leader       string        // CodeNoLeader, CodeOutcomeUnknown: the leader as last known
	Procedure    string        // suggested remedy, if any
	RetryAfter   time.Duration // suggested delay before a retry
	Applied      Applied       // set for every code that is a 5xx
	// Replayed reports that this is the result of an earlier request with the same idempotency key.
	Replayed bool
	// Cause is the underlying error: one from package tls, if the client or a node rejected the other's certificate, or
	// client.ErrMaxHold. Nodes never set it.
	Cause error `json:"-"`
}

// Blocker is an unavailable resource in a multi-resource acquire. Holder and CurrentToken are zero if it is not
// held.
type Blocker struct {
	Resource     string
	Holder       string
	CurrentToken Token
	Remaining    time.Duration
}

func (e *Error) Error() string {
	s := string(e.Code)
	if e.Field != "" {
		s += ": " + e.Field
	}
	if e.Detail != "" {
		s += ": " + e.Detail
	}
	return s
}

// Hint returns the suggested remedy, e.Procedure. It is not part of the error text.
func (e *Error) Hint() string { return e.Procedure }

// Unwrap returns e.Cause.
func (e *Error) Unwrap() error { return e.Cause }

// Is compares codes only, so errors.Is(err, ErrLeaseHeld) matches any lease-held error.
func (e *Error) Is(target error) bool {
	t, ok := target.(*Error)
	return ok && t.Code == e.Code
}

// Sentinels for errors.Is. Do not compare them with ==.
var (
	ErrBadRequest        = &Error{Code: CodeBadRequest}
	ErrNotHeld           = &Error{Code: CodeNotHeld}
	ErrTokenUnknown      = &Error{Code: CodeTokenUnknown}
	ErrSequenceUnknown   = &Error{Code: CodeSequenceUnknown}
	ErrLeaseHeld         = &Error{Code: CodeLeaseHeld}
	ErrLeaseLost         = &Error{Code: CodeLeaseLost}
	ErrSessionLost       = &Error{Code: CodeSessionLost}
	ErrEventsGone        = &Error{Code: CodeEventsGone}
	ErrSequenceExists    = &Error{Code: CodeSequenceExists}
	ErrSequenceFrozen    = &Error{Code: CodeSequenceFrozen}
	ErrMismatch          = &Error{Code: CodeIdempotencyMismatch}
	ErrTooBusy           = &Error{Code: CodeTooBusy}
	ErrNoLeader          = &Error{Code: CodeNoLeader}
	ErrOutcomeUnknown    = &Error{Code: CodeOutcomeUnknown}
	ErrTokensExhausted   = &Error{Code: CodeTokensExhausted}
	ErrSequenceExhausted = &Error{Code: CodeSequenceExhausted}
)

// BadRequest returns a CodeBadRequest error for the named field.
func BadRequest(field, format string, args ...any) *Error {
	return &Error{Code: CodeBadRequest, Field: field, Detail: fmt.Sprintf(format, args...)}
}
