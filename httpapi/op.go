package httpapi

import (
	"net/http"
	"strings"
)

// operation is what a route does. Req is the parsed request, and Res the result of the call.
type operation[Req, Res any] struct {
	// query lists the query parameters that the route accepts.
	query []string
	// streamsBody means that operation.call reads the body of a POST itself. Otherwise the body of a POST or PUT is
	// read before operation.parse runs, and other methods must not have a body.
	streamsBody bool
	// parse validates the request. It must not keep a reference to the body. If it is nil, Req is zero.
	parse func(*request) (Req, error)
	// call executes the request. The permission has been checked.
	call func(*request, Req) (Res, error)
	// audit calls request.audit for each change. It runs even if the permission check or the call failed, and only if
	// there is an audit log. Every route that changes something has an audit function.
	audit func(*request, Req, Res, error)
	// respond returns the status and body of a success. If it is nil, they are 200 and Res.
	respond func(Req, Res) (status int, body any)
}

// none is the Req of an operation without parameters, and the Res of an operation whose call writes the response
// itself.
type none struct{}

// route is one method of one path. Only newRoute creates routes, so no route can lack a permission.
type route struct {
	method, path string
	query        []string
	public       bool // needs no API key
	serve        func(*request) error
}

// newRoute defines a route from a pattern such as "GET /v1/leases/{name}". Every request passes through these steps:
// parse, authorize, call, audit and respond.
func newRoute[Req, Res any](pattern string, allowed permission[Req], op operation[Req, Res]) route {
	method, path, _ := strings.Cut(pattern, " ")
	if allowed == nil || method != http.MethodGet && op.audit == nil {
		panic("httpapi: " + pattern + " lacks a permission or an audit function")
	}
	return route{method: method, path: path, query: op.query, serve: func(q *request) error {
		var req Req
		var res Res
		err := q.readInput(op.streamsBody)
		if err == nil && op.parse != nil {
			req, err = op.parse(q)
		}
		if err != nil {
			return err
		}
		q.freeBody() // free the body now, because the call can wait for hours

		if err = allowed(q, req); err == nil {
			res, err = op.call(q, req)
		}
		if op.audit != nil && q.api.audit != nil {
			op.audit(q, req, res, err)
		}
		if err != nil {
			return err
		}
		if op.respond != nil {
			return q.respond(op.respond(req, res))
		}
		return q.respond(http.StatusOK, res)
	}}
}

// publicRoute defines a GET route that needs no API key.
func publicRoute[Res any](path string, call func(*request, none) (Res, error)) route {
	r := newRoute("GET "+path, anyKey, operation[none, Res]{call: call})
	r.public = true
	return r
}

// unless returns a route that serves other instead of r if the query parameter is "true".
func (r route) unless(parameter string, other route) route {
	usual := r.serve
	r.serve = func(q *request) error {
		if q.query.Get(parameter) == "true" {
			return other.serve(q)
		}
		return usual(q)
	}
	return r
}
