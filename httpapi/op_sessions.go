package httpapi

import (
	"net/http"

	"github.com/highwater/highwater/httpapi/auth"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/lease"
)

// Permissions apply to names, and a session has none. So an existing session is available to the API key that created
// it, and to keys with operate:*.
var sessionRoutes = []route{
	newRoute("PUT /v1/sessions/{session}", anyKey, renewSession),
	newRoute("DELETE /v1/sessions/{session}", anyKey, endSession),
	newRoute("GET /v1/sessions/{session}", anyKey, getSession),
	newRoute("POST /v1/sessions", mayAny[lease.CreateSessionRequest](auth.Lease), createSession),
	newRoute("GET /v1/sessions", anyKey, listSessions),
}

func parseSessionID(q *request) (lease.SessionID, error) {
	// The all-zero ID is well formed, but the authority would read it as "no session".
	if q.pathParameter() == (lease.SessionID{}).String() {
		return lease.SessionID{},
			&lease.Error{Code: lease.CodeSessionLost, Reason: lease.ReasonForgotten, Detail: "no session has this id"}
	}
	return lease.ParseSessionID("session", q.pathParameter())
}

// sessionText returns the text of a session ID, or "" for the zero ID.
func sessionText(id lease.SessionID) string {
	if id == (lease.SessionID{}) {
		return ""
	}
	return id.String()
}

var createSession = operation[lease.CreateSessionRequest, lease.Session]{
	parse: func(q *request) (r lease.CreateSessionRequest, err error) {
		body, err := wire.ReadCreateSession(q.body.b)
		if err != nil {
			return r, err
		}
		r = lease.CreateSessionRequest{Holder: body.Holder, TTL: milliseconds(body.TTLMS), Caller: q.key.Caller()}
		r.Key, err = q.idempotencyKey("sessions", body)
		return r, err
	},
	call: callMethod(Authority.CreateSession),
	audit: func(q *request, r lease.CreateSessionRequest, s lease.Session, err error) {
		q.audit(Change{
			Action: "create-session", Holder: r.Holder, Session: sessionText(s.ID), Replayed: s.Replayed,
		}, err)
	},
	respond: func(_ lease.CreateSessionRequest, s lease.Session) (int, any) {
		return http.StatusCreated, wire.FromSession(s)
	},
}

var renewSession = operation[lease.RenewSessionRequest, lease.Session]{
	parse: func(q *request) (r lease.RenewSessionRequest, err error) {
		if r.Session, err = parseSessionID(q); err != nil {
			return r, err
		}
		body, err := wire.ReadRenewSession(q.body.b)
		r.TTL, r.Caller = milliseconds(body.TTLMS), q.key.Caller()
		return r, err
	},
	call: callMethod(Authority.RenewSession),
	audit: func(q *request, r lease.RenewSessionRequest, s lease.Session, err error) {
		q.auditRenewal(Change{Action: "renew-session", Session: sessionText(r.Session)}, s.Owner, err)
	},
	respond: func(_ lease.RenewSessionRequest, s lease.Session) (int, any) {
		return http.StatusOK, wire.FromSession(s)
	},
}

var endSession = operation[lease.EndSessionRequest, wire.Ended]{
	parse: func(q *request) (r lease.EndSessionRequest, err error) {
		if r.Session, err = parseSessionID(q); err != nil {
			return r, err
		}
		r.Caller = q.key.Caller()
		r.Key, err = q.idempotencyKey("sessions/"+r.Session.String(), nil)
		return r, err
	},
	call: func(q *request, r lease.EndSessionRequest) (wire.Ended, error) {
		replayed, err := q.api.authority.EndSession(q.Context(), r)
		return wire.Ended{Ended: true, Replayed: replayed}, err
	},
	audit: func(q *request, r lease.EndSessionRequest, res wire.Ended, err error) {
		q.audit(Change{Action: "end-session", Session: sessionText(r.Session), Replayed: res.Replayed}, err)
	},
}

var getSession = operation[lease.SessionID, wire.Session]{
	query: readQuery,
	parse: parseSessionID,
	call: func(q *request, id lease.SessionID) (wire.Session, error) {
		session, age, err := q.api.authority.GetSession(q.Context(), id, q.stale)
		setAge(q.w, q.stale, age)
		if err == nil && !q.key.Caller().Owns(session.Owner) {
			err = q.forbidden("permission operate:* and does not own the session")
		}
		return wire.FromSession(session), err
	},
}

// listSessions lists sessions. Its prefix and after parameters apply to session IDs.
var listSessions = operation[lease.Page, wire.Sessions]{
	query: pageQuery,
	parse: parsePage,
	call: func(q *request, p lease.Page) (page wire.Sessions, err error) {
		sessions, more, age, err := q.api.authority.ListSessions(q.Context(), p, q.key.Caller(), q.stale)
		setAge(q.w, q.stale, age)
		page.Sessions = make([]wire.Session, len(sessions))
		for i, s := range sessions {
			page.Sessions[i] = wire.FromSession(s)
		}
		page.Next = nextPage(page.Sessions, more, func(s wire.Session) string { return s.Session })
		return page, err
	},
}
