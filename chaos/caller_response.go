package chaos

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/history"
	"github.com/highwater/highwater/lease"
)

// reply is an unparsed response.
type reply struct {
	contentType string
	body        []byte
	namesNode   bool // the response has the header Highwater-Node, which a node sends with every response
}

// fromProxy reports whether something in front of the nodes wrote a response. A proxy may also remove a node's headers,
// so a response that has the form of a node's success or problem counts as the node's.
func (got reply) fromProxy(status int) bool {
	if got.namesNode {
		return false
	}
	if status/100 == 2 {
		return !strings.HasPrefix(got.contentType, "application/json")
	}
	return !bytes.Contains(got.body, []byte(problemPrefix))
}

// readProxyReply stores the outcome of a request to which a proxy responded instead of a node, by the rules of package
// client. After a 3xx or 4xx, the request counts as refused. After any other status, the proxy may have forwarded it,
// so the outcome is unknown, except for a read, which changes nothing.
func readProxyReply(r *Record, got reply) {
	r.Outcome, r.Detail = Unknown, fmt.Sprintf("the response is not from a node: %.100q", got.body)
	if r.Status/100 == 3 || r.Status/100 == 4 || r.Op == OpGet || r.Op == OpQueue {
		r.Outcome = Refused
	}
}

// responseBody has the fields of all responses that a history records.
type responseBody struct {
	Resource     string         `json:"resource"`
	Holder       string         `json:"holder"`
	Token        lease.Token    `json:"token"`
	TTLMs        int64          `json:"ttl_ms"`
	RemainingMs  int64          `json:"remaining_ms"`
	WaitedMs     int64          `json:"waited_ms"`
	Replayed     bool           `json:"replayed"`
	Session      string         `json:"session"`
	Leases       []responseBody `json:"leases"`
	CurrentToken lease.Token    `json:"current_token"`
	BlockedBy    []responseBody `json:"blocked_by"`
	Waiters      []responseBody `json:"waiters"`
	Name         string         `json:"name"`
	First        lease.Token    `json:"first"`
	Last         lease.Token    `json:"last"`
	Released     bool           `json:"released"`
	RevokedToken lease.Token    `json:"revoked_token"`
	Ended        bool           `json:"ended"`
	Type         string         `json:"type"`
	Detail       string         `json:"detail"`
	Reason       lease.Reason   `json:"reason"`
	Applied      string         `json:"applied"`
}

// readReply stores a response in r, the history's record of the request. If the response violates the API, readReply
// describes that in r.Detail, which [Check] later reports.
func readReply(r *Record, got reply) {
	if got.fromProxy(r.Status) {
		readProxyReply(r, got)
		return
	}
	var a responseBody
	if err := json.Unmarshal(got.body, &a); err != nil {
		r.Outcome = Unknown
		r.Detail = fmt.Sprintf("%sstatus %d with body %.200q: %v", history.Malformed, r.Status, got.body, err)
		return
	}
	if r.Status < 200 || r.Status > 299 {
		readProblem(r, a, got)
		return
	}
	r.Outcome = OK
	r.RemainingMs, r.Replayed = a.RemainingMs, a.Replayed
	valid := r.Status == http.StatusOK
	switch r.Op {
	case OpAcquire:
		valid = r.Status == http.StatusCreated && readGrant(r, a)
	case OpRenew:
		r.Answered = a.Token
		valid = valid && a.Token > 0 && a.Resource == r.Name
	case OpRelease:
		valid = valid && a.Released
	case OpRevoke:
		valid = valid && a.RevokedToken == r.Token
	case OpGet:
		r.Token, r.Holder, r.TTLMs, r.Session = a.Token, a.Holder, a.TTLMs, a.Session
		valid = valid && a.Token > 0 && a.Resource == r.Name
	case OpNext:
		r.First, r.Last = a.First, a.Last
		valid = valid && a.First > 0 && a.Name == r.Name
	case OpQueue:
		for _, w := range a.Waiters {
			r.Waiters = append(r.Waiters, w.Holder)
		}
	case OpSession:
		r.Session = a.Session
		valid = r.Status == http.StatusCreated && a.Session != "" && a.Holder == r.Holder && a.TTLMs == r.TTLMs
	case OpHeartbeat:
		r.TTLMs = a.TTLMs
		valid = valid && a.Session == r.Session
	case OpEnd:
		valid = valid && a.Ended
	}
	expect(r, valid, got.body)
}

// readGrant stores the response to an acquire, which has one lease for each resource, and reports whether it is valid.
// A session's lease has the session's TTL.
func readGrant(r *Record, a responseBody) (valid bool) {
	leases := a.Leases
	if len(r.With) == 0 {
		leases = []responseBody{a}
	}
	names := r.Names()
	// The acquire was for a pool, so accept whichever resource was granted. [Check] later verifies that the resource is
	// one of the pool's slots.
	if r.Limit > 0 {
		r.Granted, names = a.Resource, []string{a.Resource}
	}
	for i, l := range leases {
		if i >= len(names) || l.Resource != names[i] || l.Holder != r.Holder || l.Token != a.Token ||
			l.Session != r.Session || (r.Session == "" && l.TTLMs != r.TTLMs) {
			return false
		}
		r.TTLMs, r.RemainingMs, r.WaitedMs, r.Replayed = l.TTLMs, l.RemainingMs, l.WaitedMs, l.Replayed
	}
	r.Token = a.Token
	return a.Token > 0 && len(leases) == len(names)
}

const (
	problemPrefix = "urn:highwater:problem:"
	problemType   = "application/problem+json"
)

func readProblem(r *Record, a responseBody, got reply) {
	r.Code = lease.Code(strings.TrimPrefix(a.Type, problemPrefix))
	r.Reason, r.Detail, r.Replayed = a.Reason, a.Detail, a.Replayed
	r.Outcome = Unknown
	if r.Status < 500 || a.Applied == string(lease.AppliedNo) {
		r.Outcome = Refused
	}
	if r.Code == lease.CodeLeaseHeld {
		r.WaitedMs = a.WaitedMs
		if len(a.BlockedBy) > 0 {
			r.HeldName = a.BlockedBy[0].Resource
			expect(r, slices.Contains(r.Names(), r.HeldName), got.body)
		}
		// Record the resource's current holder, unless the refusal is a replay. A replay names the holder at the time
		// of the first attempt, which may be outdated.
		if a.CurrentToken != 0 && !a.Replayed {
			r.HeldHolder, r.HeldToken, r.RemainingMs = a.Holder, a.CurrentToken, a.RemainingMs
		}
		// A refusal names the holder, except in a pool or after a wait, when the resource may just have become free.
		optional := r.Limit > 0 || a.WaitedMs > 0 || r.WaitMs > 0
		expect(r, a.Reason != lease.ReasonHeld || optional || a.Holder != "" && a.CurrentToken > 0, got.body)
	}
	isProblem := strings.HasPrefix(a.Type, problemPrefix) && strings.HasPrefix(got.contentType, problemType)
	saysApplied := r.Status < 500 || a.Applied == string(lease.AppliedNo) || a.Applied == string(lease.AppliedUnknown)
	expect(r, isProblem && a.Token == 0 && saysApplied, got.body)
}

func expect(r *Record, valid bool, body []byte) {
	if !valid && !strings.HasPrefix(r.Detail, history.Malformed) {
		r.Detail = fmt.Sprintf("%sstatus %d with body %.300q", history.Malformed, r.Status, body)
	}
}
