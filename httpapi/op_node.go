package httpapi

import (
	"context"
	_ "embed"
	"errors"
	"net/http"

	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/lease"
)

var nodeRoutes = []route{
	newRoute("GET /metrics", anyKey, operation[none, none]{call: serveMetrics}),
	newRoute("GET /v1/node/pause", mayAdminister, getPause),
	newRoute("DELETE /v1/node/pause", mayAdminister, resume),
	publicRoute("/livez", func(*request, none) (map[string]bool, error) { return map[string]bool{"live": true}, nil }),
	publicRoute("/readyz", func(q *request, _ none) (map[string]bool, error) {
		return map[string]bool{"ready": true}, q.api.checkReady()
	}),
	publicRoute("/openapi.yaml", serveContract),
	publicRoute("/", serveConsole),
	publicRoute("/ui/{file}", serveConsole),
}

// Resumer is an [Authority] that can start with its grants paused.
type Resumer interface {
	Authority
	// Resume ends the pause of this node, if any. It needs no leader.
	Resume() (wasPaused bool)
}

// StoredResumer is a [Resumer] whose pause can outlast a restart.
type StoredResumer interface {
	Resumer
	// ClearStoredPause is called before Resume. If it fails, the node is not resumed.
	ClearStoredPause() error
}

// PauseRecorder is a [Resumer] that remembers the sequences which applications have asked for during a pause.
type PauseRecorder interface {
	Resumer
	// NoteRefusedStart is called for each request to start a sequence that was refused because of the pause.
	NoteRefusedStart(name string)
	GetPause() lease.Pause
	// CheckResume returns why the node must stay paused, or nil. It is called before Resume. If the request to resume
	// has accept_overflow, which accepts an incomplete list of refused sequences, this error is ignored. The node then
	// stays paused only if GetPause lists a refused start of a sequence; see [lease.Pause].
	CheckResume() error
}

var getPause = operation[none, wire.Pause]{
	call: func(q *request, _ none) (wire.Pause, error) {
		pause, err := callMethod(func(a PauseRecorder, _ context.Context, _ none) (lease.Pause, error) {
			return a.GetPause(), nil
		})(q, none{})
		// pause.Listening is how long the caller should wait for applications to retry starting their sequences, so
		// that the paused node can refuse and list those requests. A node without API keys refuses no start, so there
		// is nothing to wait for.
		if q.api.keys == nil {
			pause.Listening = 0
		}
		return wire.FromPause(pause), err
	},
}

var resume = operation[bool, wire.Resumed]{
	query: []string{"accept_overflow"},
	parse: func(q *request) (bool, error) { return flag(q.query, "accept_overflow") },
	call: callMethod(func(a Resumer, _ context.Context, acceptOverflow bool) (wire.Resumed, error) {
		if recorder, ok := a.(PauseRecorder); ok {
			err := recorder.CheckResume()
			if err != nil && acceptOverflow {
				err = recorder.GetPause().CheckStarts()
			}
			if err != nil {
				return wire.Resumed{}, err
			}
		}
		if stored, ok := a.(StoredResumer); ok {
			if err := stored.ClearStoredPause(); err != nil {
				return wire.Resumed{}, err
			}
		}
		node, _ := a.Names()
		return wire.Resumed{Node: node, WasPaused: a.Resume()}, nil
	}),
	audit: func(q *request, acceptOverflow bool, _ wire.Resumed, err error) {
		change := Change{Action: "resume"}
		if acceptOverflow {
			change.Detail = "accept_overflow"
		}
		q.audit(change, err)
	},
}

func serveMetrics(q *request, _ none) (none, error) {
	q.api.setHeaders(q.w.Header(), nil, "") // the handler chooses the content type
	q.api.metrics.handler.ServeHTTP(q.w, q.Request)
	return none{}, nil
}

// contract is the API's specification. The tests check the routes, and every response that they see, against it.
//
//go:embed openapi.yaml
var contract []byte

func serveContract(q *request, _ none) (none, error) {
	q.api.send(q.w, http.StatusOK, []string{"application/yaml"}, contract) // RFC 9512
	return none{}, nil
}

// checkReady reports every cause of unreadiness as no-leader, because the caller draws the same conclusion:
// nothing was applied, and another node may work.
func (a *api) checkReady() error {
	err := a.authority.Ready()
	if err == nil {
		return nil
	}
	unready := &lease.Error{Code: lease.CodeNoLeader, Detail: "not ready: " + err.Error()}
	if e, ok := errors.AsType[*lease.Error](err); ok {
		unready.Detail, unready.Leader, unready.Procedure = "not ready: "+e.Detail, e.Leader, e.Procedure
		unready.Reason = e.Reason
	}
	return unready
}
