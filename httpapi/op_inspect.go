package httpapi

import (
	"slices"
	"time"

	"github.com/highwater/highwater/httpapi/auth"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/inspect"
	"github.com/highwater/highwater/lease"
)

// Result sizes of the /v1/inspect routes.
const (
	maxContended = 10
	maxPrefixes  = 50
	maxGrants    = 50
)

// inspectable is an [Authority] that supports the /v1/inspect routes.
type inspectable interface {
	Inspect() (inspect.State, time.Duration, error)
}

var inspectRoutes = []route{
	newRoute("GET /v1/inspect/overview", anyKey, getOverview),
	newRoute("GET /v1/inspect/leases", mayReadPrefix, searchLeases),
	newRoute("GET /v1/inspect/prefixes", mayReadPrefix, listPrefixes),
	newRoute("GET /v1/inspect/history/{name}", mayRead, getHistory),
	newRoute("GET /v1/inspect/slots/{name}", anyKey, listSlots),
}

// callInspect returns the call function of an /v1/inspect route. That function runs read on the node's local state, and
// reports the state's age in a response header.
func callInspect[Req any](read func(*request, Req, inspect.State) any) func(*request, Req) (any, error) {
	return func(q *request, r Req) (any, error) {
		node, ok := q.api.authority.(inspectable)
		if !ok {
			return nil, &lease.Error{Code: lease.CodeNotFound, Detail: "this server does not support inspection"}
		}
		state, age, err := node.Inspect()
		setAge(q.w, true, age)
		if err != nil {
			return nil, err
		}
		return read(q, r, state), nil
	}
}

// getOverview shows totals and traffic to every API key, as /metrics does.
var getOverview = operation[none, any]{
	call: callInspect(func(q *request, _ none, state inspect.State) any {
		contended := state.Contended(maxContended, func(resource string) bool { return q.key.May(auth.Read, resource) })
		return struct {
			Totals      inspect.Totals      `json:"totals"`
			Contended   []inspect.Contended `json:"contended"`
			Traffic     []trafficSample     `json:"traffic"`
			MayTransfer bool                `json:"may_transfer"`
			MayRead     []string            `json:"may_read"`

			EventsBeginAtRestore bool `json:"events_begin_at_restore,omitzero"`
		}{
			state.Totals(), contended, q.api.traffic.samples(time.Now()), q.key.May(auth.Operate, "*"), q.key.Readable(),
			state.EventsBeginAtRestore(),
		}
	}),
}

var searchLeases = operation[lease.Page, any]{
	query: []string{"holder", "prefix", "limit", "after"},
	parse: func(q *request) (lease.Page, error) {
		page, err := parsePage(q)
		if holder := q.query.Get("holder"); err == nil && (holder == "" || len(holder) > lease.MaxHolder) {
			err = lease.BadRequest("holder", "must be 1 to %d bytes", lease.MaxHolder)
		}
		return page, err
	},
	call: callInspect(func(q *request, page lease.Page, state inspect.State) any {
		found, next := state.Search(page, q.query.Get("holder"))
		for i := range found {
			found[i] = q.redact(found[i])
		}
		return wire.FromLeases(found, next)
	}),
}

var listPrefixes = operation[string, any]{
	query: []string{"prefix"},
	parse: func(q *request) (string, error) {
		return q.query.Get("prefix"), lease.CheckPrefix("prefix", q.query.Get("prefix"))
	},
	call: callInspect(func(_ *request, prefix string, state inspect.State) any {
		return state.Prefixes(prefix, maxPrefixes)
	}),
}

var getHistory = operation[string, any]{
	query: []string{"grants"},
	parse: func(q *request) (string, error) {
		if text := q.query.Get("grants"); q.query.Has("grants") && text != "true" && text != "false" {
			return "", lease.BadRequest("grants", "must be true or false")
		}
		return parseName("resource")(q)
	},
	call: callInspect(func(q *request, resource string, state inspect.State) any {
		var grants []wire.Token
		if q.query.Get("grants") != "false" {
			for _, g := range state.History(resource, maxGrants) {
				g.MinHoldRemaining = state.MinHold(g.Token)
				grants = append(grants, wire.FromToken(g))
			}
		}
		return struct {
			Grants    []wire.Token  `json:"grants"`
			Taken     inspect.Taken `json:"taken,omitzero"`
			Now       wire.Time     `json:"now"`
			MayRevoke bool          `json:"may_revoke"`
		}{grants, state.Taken(resource, time.Now()), wire.Time(time.Now().UTC()), q.key.May(auth.Operate, resource)}
	}),
}

// listSlots lists a pool's slots. It omits the slots that the API key may not read, instead of refusing the request.
// The console sends this request for every resource, because it cannot know which names are pools.
var listSlots = operation[string, any]{
	parse: parseName("resource"),
	call: callInspect(func(q *request, pool string, state inspect.State) any {
		visible := func(resource string) bool { return q.key.May(auth.Read, resource) }
		var past []wire.Token
		for _, g := range state.SlotHistory(pool, maxGrants, visible) {
			past = append(past, wire.FromToken(g))
		}
		return struct {
			Slots []inspect.Slot `json:"slots"`
			Past  []wire.Token   `json:"past"`
		}{slices.DeleteFunc(state.Slots(pool), func(s inspect.Slot) bool { return !visible(s.Resource) }), past}
	}),
}

// minHoldOf returns the time left of a grant's minimum hold. It reads this node's local state, because the format in
// which the leader responds to a forwarded read has no field for that time.
func (q *request) minHoldOf(token lease.Token) time.Duration {
	if node, ok := q.api.authority.(inspectable); ok {
		if state, _, err := node.Inspect(); err == nil {
			return state.MinHold(token)
		}
	}
	return 0
}
