package fencehttp

import (
	"crypto/subtle"
	"encoding/json/v2"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencehttp/internal/store"
	"github.com/highwater/highwater/fence/internal/resets"
	"github.com/highwater/highwater/lease"
)

// The paths of the admin API. Listing and changing marks needs the admin key. The other paths need no key, because they
// reveal or change no more than a guarded write can.
const (
	adminPrefix = "/.highwater/fence/"
	sealPath    = adminPrefix + "seal"
	statusPath  = adminPrefix + "status"
	readyPath   = adminPrefix + "ready"
	metricsPath = adminPrefix + "metrics"
	markPath    = adminPrefix + "mark"
	raisePath   = adminPrefix + "raise"
	abovePath   = adminPrefix + "above"
	resetPath   = adminPrefix + "reset"
)

// The size limits of the admin API's request bodies, in bytes. The limit for a reset is large because its body lists
// every mark to lower.
const (
	maxRaiseBody = 64 << 10
	maxResetBody = 64 << 20
)

var adminRoutes = map[string]struct {
	method string
	action string // what the route does to marks, such as "raising"; empty if the route needs no admin key
	serve  func(*Proxy, http.ResponseWriter, *http.Request) (any, error)
}{
	sealPath:    {http.MethodPost, "", (*Proxy).serveSeal},
	statusPath:  {http.MethodGet, "", (*Proxy).serveStatus},
	readyPath:   {http.MethodGet, "", (*Proxy).serveReady},
	metricsPath: {http.MethodGet, "", (*Proxy).serveMetrics},
	markPath:    {http.MethodGet, "", (*Proxy).serveMark},
	raisePath:   {http.MethodPost, "raising", (*Proxy).serveRaise},
	abovePath:   {http.MethodGet, "listing", (*Proxy).serveAbove},
	resetPath:   {http.MethodPost, "lowering", (*Proxy).serveReset},
}

// raiseBody is the request to raise a mark, or all marks if Resource is empty.
type raiseBody struct {
	Resource string      `json:"resource,omitzero"`
	To       lease.Token `json:"to"`
}

type raiseResult struct {
	Raised int64 `json:"raised"`
	Busy   bool  `json:"busy,omitzero"` // a request with an older token may be in flight
}

// resetBody is fence.Reset in a request.
type resetBody struct {
	Marks     []fence.NamedMark `json:"marks"`
	To        lease.Token       `json:"to"`
	Authority string            `json:"authority"`
}

// markList is the response that lists or lowers marks.
type markList struct {
	Marks []fence.NamedMark `json:"marks"`
	// Busy names the resource whose mark a reset could not lower, because a request is in flight whose token is at
	// least the new mark. The reset stops at that resource.
	Busy string `json:"busy,omitzero"`
}

// textResponse is the result of a route that does not respond with JSON.
type textResponse struct {
	status            int
	contentType, body string
}

func isAdmin(r *http.Request) bool { return strings.HasPrefix(r.URL.EscapedPath(), adminPrefix) }

// serveAdmin handles a request to the admin API.
func (p *Proxy) serveAdmin(w http.ResponseWriter, r *http.Request) error {
	route, ok := adminRoutes[r.URL.EscapedPath()]
	key, _ := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	switch {
	case !ok:
		return &lease.Error{Code: lease.CodeNotFound, Detail: "unknown path under the reserved prefix " + adminPrefix}
	case r.Method != route.method:
		w.Header().Set("Allow", route.method)
		return &lease.Error{Code: lease.CodeMethodNotAllowed, Detail: "this path takes " + route.method}
	case route.action != "" && subtle.ConstantTimeCompare([]byte(key), []byte(p.adminKey)) != 1:
		return &lease.Error{Code: lease.CodeUnauthenticated,
			Detail: route.action + " marks needs the key in " + store.KeyFile + " of the state directory"}
	}
	result, err := route.serve(p, w, r)
	if err != nil {
		return err
	}
	if result == nil {
		w.WriteHeader(http.StatusNoContent)
		return nil
	}
	w.Header().Set("Cache-Control", "no-store")
	// Errors from writing the response are ignored: they occur only if the client has disconnected.
	if text, ok := result.(textResponse); ok {
		w.Header().Set("Content-Type", text.contentType)
		w.WriteHeader(text.status)
		_, _ = io.WriteString(w, text.body)
		return nil
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.MarshalWrite(w, result)
	_, _ = io.WriteString(w, "\n")
	return nil
}

// decode reads a JSON body of up to limit bytes. Only callers with the admin key can send a body.
func (p *Proxy) decode(w http.ResponseWriter, r *http.Request, limit int64, body any) error {
	err := json.UnmarshalRead(http.MaxBytesReader(w, r.Body, limit), body, json.RejectUnknownMembers(true))
	if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge {
		p.limits.Reached(adminBodySize, "a request to the admin API is too large", "path", r.URL.Path, "bytes", limit)
	}
	return err
}

func (p *Proxy) serveStatus(http.ResponseWriter, *http.Request) (any, error) { return p.Status() }

// serveReady reports whether marks can be saved. It ignores the service and the cluster: taking the proxy out of
// service would help with neither.
func (p *Proxy) serveReady(http.ResponseWriter, *http.Request) (any, error) {
	response := textResponse{http.StatusOK, "text/plain; charset=utf-8", "ready\n"}
	if err := p.store.CheckWritable(); err != nil {
		response.status, response.body = http.StatusServiceUnavailable, "marks cannot be saved: "+err.Error()+"\n"
	}
	return response, nil
}

func (p *Proxy) serveMark(_ http.ResponseWriter, r *http.Request) (any, error) {
	resource := r.URL.Query().Get("resource")
	if err := lease.CheckName("resource", resource); err != nil {
		return nil, err
	}
	return p.gates.Mark(resource)
}

func (p *Proxy) serveRaise(w http.ResponseWriter, r *http.Request) (any, error) {
	var body raiseBody
	err := p.decode(w, r, maxRaiseBody, &body)
	if err != nil {
		return nil, lease.BadRequest("", "the body must be a JSON object with to and, optionally, resource: %v", err)
	}
	if err = lease.CheckToken("to", body.To); err == nil && body.Resource != "" {
		err = lease.CheckName("resource", body.Resource)
	}
	if err != nil {
		return nil, err
	}
	n, busy, err := p.gates.Raise(body.Resource, int64(body.To))
	if err == nil {
		p.logger.Info("marks were raised", "resource", body.Resource, "to", body.To, "raised", n)
	}
	return raiseResult{n, busy}, err
}

func (p *Proxy) serveAbove(_ http.ResponseWriter, r *http.Request) (any, error) {
	limit, err := lease.ParseToken("limit", r.URL.Query().Get("limit"))
	if err != nil {
		return nil, err
	}
	var list markList
	add := func(resource string, token int64) {
		if lease.Token(token) > limit {
			list.Marks = append(list.Marks, fence.NamedMark{Resource: resource, Token: lease.Token(token)})
		}
	}
	add("", p.store.Least())
	err = p.store.EachMark(add)
	return list, err
}

func (p *Proxy) serveReset(w http.ResponseWriter, r *http.Request) (any, error) {
	var body resetBody
	err := p.decode(w, r, maxResetBody, &body)
	if err != nil {
		return nil, lease.BadRequest("", "the body must be a JSON object with marks, to and authority: %v", err)
	}
	host, _, _ := net.SplitHostPort(r.RemoteAddr)
	var list markList
	list.Marks, err = resets.Run(fence.Reset(body), host, p.store.RecordReset, func(m fence.NamedMark) (bool, error) {
		lowered, err := p.gates.Lower(m, int64(body.To))
		if err == fence.ErrBusy {
			list.Busy = m.Resource
		}
		return lowered, err
	})
	if len(list.Marks) > 0 {
		p.logger.Warn("marks were lowered", "to", body.To, "lowered", len(list.Marks), "authority", body.Authority)
	}
	if list.Busy != "" {
		return list, nil
	}
	return list, err
}
