package wire

import (
	"cmp"
	"net/http"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/storedtext"
	"github.com/highwater/highwater/lease"
)

// ProblemType is the media type of every error response (RFC 9457).
const ProblemType = "application/problem+json"

// problemURN precedes the code in a problem's type.
const problemURN = "urn:highwater:problem:"

// kinds maps each code to its status and title. Codes may share a status, because clients read the code from
// the problem type.
var kinds = map[lease.Code]struct {
	status int
	title  string
}{
	lease.CodeBadRequest:           {http.StatusBadRequest, "Invalid request"},
	lease.CodeUnauthenticated:      {http.StatusUnauthorized, "API key required"},
	lease.CodeForbidden:            {http.StatusForbidden, "Permission denied"},
	lease.CodeNotFound:             {http.StatusNotFound, "Path not found"},
	lease.CodeNotHeld:              {http.StatusNotFound, "The resource is not held"},
	lease.CodeTokenUnknown:         {http.StatusNotFound, "Unknown token"},
	lease.CodeSequenceUnknown:      {http.StatusNotFound, "Sequence not found"},
	lease.CodeMethodNotAllowed:     {http.StatusMethodNotAllowed, "Method not allowed"},
	lease.CodeLeaseHeld:            {http.StatusConflict, "The resource is held"},
	lease.CodeSequenceExists:       {http.StatusConflict, "The sequence exists"},
	lease.CodeSequenceFrozen:       {http.StatusConflict, "The sequence is frozen"},
	lease.CodeRefused:              {http.StatusConflict, "Operation refused"},
	lease.CodeLeaseLost:            {http.StatusGone, "The lease has ended"},
	lease.CodeSessionLost:          {http.StatusGone, "The session has ended"},
	lease.CodeEventsGone:           {http.StatusGone, "The events are no longer retained"},
	lease.CodeTooLarge:             {http.StatusRequestEntityTooLarge, "The body is too large"},
	lease.CodeUnsupportedMediaType: {http.StatusUnsupportedMediaType, "The body must be JSON"},
	lease.CodeIdempotencyMismatch:  {http.StatusUnprocessableEntity, "Idempotency key mismatch"},
	lease.CodeTooBusy:              {http.StatusTooManyRequests, "Limit reached"},
	lease.CodeInternal:             {http.StatusInternalServerError, "Internal error"},
	lease.CodeNoLeader:             {http.StatusServiceUnavailable, "The cluster has no leader"},
	lease.CodeOutcomeUnknown:       {http.StatusServiceUnavailable, "Outcome unknown"},
	lease.CodeTokensExhausted:      {http.StatusInsufficientStorage, "Tokens exhausted"},
	lease.CodeSequenceExhausted:    {http.StatusInsufficientStorage, "Sequence exhausted"},

	lease.CodeStaleToken:    {http.StatusPreconditionFailed, "The resource has accepted a larger token"},
	lease.CodeTokenRequired: {http.StatusPreconditionRequired, "Fencing token required"},
	lease.CodeTokenConflict: {http.StatusConflict, "Another holder has used the token"},
	lease.CodeNoRule:        {http.StatusForbidden, "No matching rule"},
	lease.CodeDraining:      {http.StatusServiceUnavailable, "An earlier write is still in progress"},
	lease.CodeBackendFailed: {http.StatusBadGateway, "The backend did not respond"},
}

// Problem is the body of every error response. It must never have a "token" field, because a script that reads .token
// without checking the status must find nothing. Zero fields are omitted; pointers are used where zero is a meaningful
// value.
type Problem struct {
	Type         string       `json:"type"`
	Title        string       `json:"title"`
	Status       int          `json:"status,omitzero"` // absent if there was no HTTP response
	Detail       string       `json:"detail,omitzero"`
	Field        string       `json:"field,omitzero"`
	LowestStart  lease.Token  `json:"lowest_start,omitzero"`
	Holder       string       `json:"holder,omitzero"`
	CurrentToken lease.Token  `json:"current_token,omitzero"`
	RemainingMS  *int64       `json:"remaining_ms,omitzero"`
	Reason       lease.Reason `json:"reason,omitzero"`
	QueueLength  *int         `json:"queue_length,omitzero"`
	WaitedMS     *int64       `json:"waited_ms,omitzero"`
	// QueuePosition is the position of a request that is still queued; 1 is the head.
	QueuePosition int `json:"queue_position,omitzero"`
	// BlockedBy lists the unavailable resources of a multi-resource acquire.
	BlockedBy    []Blocker   `json:"blocked_by,omitzero"`
	SupersededBy lease.Token `json:"superseded_by,omitzero"`
	// Oldest is the ID of the oldest retained event.
	Oldest       string        `json:"oldest,omitzero"`
	HighWater    lease.Token   `json:"high_water,omitzero"`
	Leader       string        `json:"leader,omitzero"`
	Procedure    string        `json:"procedure,omitzero"`
	RetryAfterMS int64         `json:"retry_after_ms,omitzero"`
	Applied      lease.Applied `json:"applied,omitzero"`
	// Replayed reports that this is the result of an earlier request with the same idempotency key.
	Replayed bool `json:"replayed,omitzero"`
}

// Blocker is an unavailable resource. Holder and CurrentToken are absent if it is not held.
type Blocker struct {
	Resource     string      `json:"resource"`
	Holder       string      `json:"holder,omitzero"`
	CurrentToken lease.Token `json:"current_token,omitzero"`
	RemainingMS  int64       `json:"remaining_ms"`
}

const (
	// maxHeldRetry caps the retry delay of a refused acquire, because the holder may release long before its deadline.
	maxHeldRetry = 5 * time.Second
	// defaultRetry is the retry delay of an error that suggests none.
	defaultRetry = time.Second
)

// FromError converts an error to its problem. An unknown code is a bug, and becomes an internal error.
func FromError(e *lease.Error) Problem {
	kind, known := kinds[e.Code]
	if !known {
		return FromError(&lease.Error{Code: lease.CodeInternal, Applied: e.Applied})
	}
	p := Problem{
		Type: problemURN + string(e.Code), Title: kind.title, Status: kind.status,
		Detail: e.Detail, Field: e.Field, LowestStart: e.LowestStart, Holder: e.Holder, CurrentToken: e.CurrentToken,
		Reason: e.Reason, SupersededBy: e.SupersededBy, HighWater: e.HighWater, Leader: e.Leader,
		Procedure: e.Procedure, Replayed: e.Replayed,
	}
	// A restored lease gets its own title, because it is not lost: it lasts until its deadline.
	if e.Code == lease.CodeLeaseLost && e.Reason == lease.ReasonRestored {
		p.Title = "The lease cannot be renewed"
	}
	if text, ok := storedtext.Display[e.Detail]; ok {
		p.Detail, p.Procedure = text.Detail, text.Procedure
	}
	if e.Oldest != (lease.EventID{}) {
		p.Oldest = e.Oldest.String()
	}
	retry := e.RetryAfter
	switch {
	case e.Code == lease.CodeLeaseHeld:
		remaining, waited := e.Remaining.Milliseconds(), e.Waited.Milliseconds()
		p.RemainingMS, p.QueueLength, p.WaitedMS, p.QueuePosition = &remaining, &e.QueueLength, &waited, e.Position
		for _, b := range e.BlockedBy {
			p.BlockedBy = append(p.BlockedBy, Blocker{b.Resource, b.Holder, b.CurrentToken, b.Remaining.Milliseconds()})
		}
		if retry == 0 {
			retry = max(e.Remaining, time.Millisecond)
		}
		retry = min(retry, maxHeldRetry)
	case e.Code == lease.CodeNotHeld && (e.Reason == lease.ReasonMinHold || e.Reason == lease.ReasonLockDelay):
		p.RemainingMS = new(e.Remaining.Milliseconds())
	case e.Code == lease.CodeTooBusy, e.Code == lease.CodeDraining:
		retry = cmp.Or(retry, defaultRetry)
	case kind.status == http.StatusServiceUnavailable:
		retry = defaultRetry
	}
	p.RetryAfterMS = int64((retry + time.Millisecond - 1) / time.Millisecond)
	if kind.status >= http.StatusInternalServerError {
		p.Applied = applied(e)
	}
	return p
}

// applied returns what a 5xx response says about whether the request took effect. The result is lease.AppliedNo if
// e.Code or e.Applied rules that out, and otherwise lease.AppliedUnknown.
func applied(e *lease.Error) lease.Applied {
	switch {
	case e.Code == lease.CodeOutcomeUnknown:
		return lease.AppliedUnknown
	case e.Code == lease.CodeNoLeader, e.Code == lease.CodeTokensExhausted, e.Code == lease.CodeSequenceExhausted,
		e.Code == lease.CodeDraining:
		return lease.AppliedNo
	case e.Applied == lease.AppliedNo:
		return lease.AppliedNo
	}
	return lease.AppliedUnknown
}

// ToError reverses [FromError]. It keeps a code that this version does not know. A 5xx that does not say whether the
// request was applied has an unknown outcome.
func (p Problem) ToError() *lease.Error {
	e := &lease.Error{
		Code:   lease.Code(strings.TrimPrefix(p.Type, problemURN)),
		Detail: p.Detail, Field: p.Field, LowestStart: p.LowestStart, Holder: p.Holder, CurrentToken: p.CurrentToken,
		Reason: p.Reason, SupersededBy: p.SupersededBy, HighWater: p.HighWater, Leader: p.Leader,
		Procedure: p.Procedure, RetryAfter: milliseconds(p.RetryAfterMS), Applied: p.Applied, Replayed: p.Replayed,
	}
	if p.RemainingMS != nil {
		e.Remaining = milliseconds(*p.RemainingMS)
	}
	if p.QueueLength != nil {
		e.QueueLength = *p.QueueLength
	}
	if p.WaitedMS != nil {
		e.Waited = milliseconds(*p.WaitedMS)
	}
	e.Position = p.QueuePosition
	for _, b := range p.BlockedBy {
		e.BlockedBy = append(e.BlockedBy, lease.Blocker{
			Resource: b.Resource, Holder: b.Holder, CurrentToken: b.CurrentToken,
			Remaining: milliseconds(b.RemainingMS),
		})
	}
	e.Oldest, _ = lease.ParseEventID("oldest", p.Oldest) // zero if absent or in a later version's format
	if p.Status >= http.StatusInternalServerError && e.Applied != lease.AppliedNo {
		e.Applied = lease.AppliedUnknown
	}
	return e
}

// Append writes the problem to b.
func (p Problem) Append(b []byte) []byte {
	e := encoder(b).text(`{"type":`, p.Type).text(`,"title":`, p.Title).int(`,"status":`, int64(p.Status))
	e = e.optionalText(`,"detail":`, p.Detail).optionalText(`,"field":`, p.Field)
	e = e.optionalInt(`,"lowest_start":`, int64(p.LowestStart))
	e = e.optionalText(`,"holder":`, p.Holder).optionalInt(`,"current_token":`, int64(p.CurrentToken))
	if p.RemainingMS != nil {
		e = e.int(`,"remaining_ms":`, *p.RemainingMS)
	}
	e = e.optionalText(`,"reason":`, string(p.Reason))
	if p.QueueLength != nil {
		e = e.int(`,"queue_length":`, int64(*p.QueueLength))
	}
	if p.WaitedMS != nil {
		e = e.int(`,"waited_ms":`, *p.WaitedMS)
	}
	e = e.optionalInt(`,"queue_position":`, int64(p.QueuePosition))
	if len(p.BlockedBy) > 0 {
		e = appendList(e, `,"blocked_by":`, p.BlockedBy, Blocker.append)
	}
	e = e.optionalInt(`,"superseded_by":`, int64(p.SupersededBy)).optionalText(`,"oldest":`, p.Oldest)
	e = e.optionalInt(`,"high_water":`, int64(p.HighWater)).optionalText(`,"leader":`, p.Leader)
	e = e.optionalText(`,"procedure":`, p.Procedure).optionalInt(`,"retry_after_ms":`, p.RetryAfterMS)
	return e.optionalText(`,"applied":`, string(p.Applied)).end(p.Replayed)
}

func (o Blocker) append(b []byte) []byte {
	e := encoder(b).text(`{"resource":`, o.Resource).optionalText(`,"holder":`, o.Holder)
	return e.optionalInt(`,"current_token":`, int64(o.CurrentToken)).int(`,"remaining_ms":`, o.RemainingMS).raw("}")
}
