package httpapi

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"time"

	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/logbuf"
	"github.com/highwater/highwater/lease"
)

// Change is a line of the audit log. It records a request that changed something, may have done so, or was forbidden.
// Fields that do not apply are omitted.
type Change struct {
	Time wire.Time `json:"time"`
	// Node is the node that received the request.
	Node string `json:"node"`
	// Client is the address from which the request came.
	Client string `json:"client"`
	// Key is the name of the request's API key.
	Key string `json:"key,omitzero"`
	// Subject is the subject of the request's identity token, if it had one instead of an API key.
	Subject string `json:"subject,omitzero"`
	// Action is acquire, release, revoke and so on, or read for a forbidden GET.
	Action    string      `json:"action"`
	Outcome   Outcome     `json:"outcome"`
	Resources []string    `json:"resources,omitzero"`
	Token     lease.Token `json:"token,omitzero"`
	Holder    string      `json:"holder,omitzero"`
	Session   string      `json:"session,omitzero"`
	Sequence  string      `json:"sequence,omitzero"`
	// First and Last are the values allocated from a sequence.
	First lease.Token `json:"first,omitzero"`
	Last  lease.Token `json:"last,omitzero"`
	// Replayed reports that the result is that of an earlier request with the same idempotency key.
	Replayed bool `json:"replayed,omitzero"`
	// Detail depends on the action: for example, the reason for a revocation or a node's ID.
	Detail string `json:"detail,omitzero"`
}

// Outcome is the result of an audited request.
type Outcome string

// An audited request was applied, may have been applied, or was forbidden.
const (
	OutcomeApplied   Outcome = "applied"
	OutcomeUnknown   Outcome = "unknown"
	OutcomeForbidden Outcome = "forbidden"
)

// outcomeOf returns the outcome of a request that resulted in err. It returns "" for a request that needs no audit
// line, because it was permitted and changed nothing.
func outcomeOf(err error) Outcome {
	e, ok := errors.AsType[*lease.Error](err)
	switch {
	case err == nil:
		return OutcomeApplied
	case !ok || wire.FromError(e).Applied == lease.AppliedUnknown:
		return OutcomeUnknown
	case e.Code == lease.CodeForbidden:
		return OutcomeForbidden
	}
	return ""
}

// auditLog receives one JSON object per line.
type auditLog struct {
	out        *logbuf.Writer
	node       string
	noRenewals bool
}

// newAuditLog returns the audit log that c configures, or nil if there is none.
func newAuditLog(c Config) *auditLog {
	if c.Audit == nil {
		return nil
	}
	node, _ := c.Authority.Names()
	return &auditLog{logbuf.New(c.Audit, "audit log", c.Logger), node, c.NoAuditRenewals}
}

// audit adds a line about a change that resulted in err. The lines are written together, before the response.
func (q *request) audit(c Change, err error) {
	if c.Outcome = outcomeOf(err); c.Outcome == "" {
		return
	}
	c.Time, c.Node, c.Client, c.Key = wire.Time(time.Now()), q.api.audit.node, q.RemoteAddr, q.key.Name
	c.Subject = q.subject
	// A holder's name can contain U+2028, which ends a line for many readers. With these options, Marshal cannot fail.
	line, _ := json.Marshal(&c, jsontext.EscapeForJS(true), jsontext.AllowInvalidUTF8(true))
	q.auditLines = append(append(q.auditLines, line...), '\n')
}

// auditRenewal adds an audit line for the renewal of a lease or session. owner is the name of the API key that created
// the lease or session. Config.NoAuditRenewals omits only the owner's successful renewals, which are most of the
// traffic and change neither holder nor token.
func (q *request) auditRenewal(c Change, owner string, err error) {
	if err != nil || !q.api.audit.noRenewals || owner != "" && owner != q.key.Name {
		q.audit(c, err)
	}
}

func (q *request) flushAudit() {
	if len(q.auditLines) > 0 {
		q.api.audit.out.WriteAndWait(q.auditLines)
		q.auditLines = nil
	}
}
