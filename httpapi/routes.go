package httpapi

import (
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/gorilla/mux"

	"github.com/highwater/highwater/lease"
)

// routes lists every route of openapi.yaml, the busiest first, because paths are tried in order.
var routes = slices.Concat(leaseRoutes, batchRoutes, sequenceRoutes, sessionRoutes, eventRoutes, clusterRoutes,
	backupRoutes, inspectRoutes, nodeRoutes)

// router returns a router with one entry for each path. An entry's name is its path pattern.
func (a *api) router(routes []route) *mux.Router {
	router := mux.NewRouter()
	router.NotFoundHandler = a.handler(notFound)
	for _, r := range routes {
		if router.Get(r.path) == nil {
			router.Name(r.path).MatcherFunc(matchPath(r.path)).Handler(a.handler(pathHandler(r.path, routes)))
		}
	}
	return router
}

// pathHandler authenticates a request and passes it to the route for its method.
func pathHandler(path string, routes []route) func(*request) error {
	byMethod, public := map[string]route{}, true
	for _, r := range routes {
		if r.path == path {
			byMethod[r.method], public = r, public && r.public
		}
	}
	if get, ok := byMethod[http.MethodGet]; ok {
		byMethod[http.MethodHead] = get // net/http omits the body
	}
	allow := strings.Join(slices.Sorted(maps.Keys(byMethod)), ", ")
	return func(q *request) (err error) {
		if !public {
			if err := q.authenticate(); err != nil {
				return err
			}
		}
		r, ok := byMethod[q.Method]
		if !ok {
			q.w.Header().Set("Allow", allow)
			return &lease.Error{Code: lease.CodeMethodNotAllowed, Detail: "allowed methods: " + allow}
		}
		if q.query, err = parseQuery(q.URL.RawQuery, r.query); err != nil {
			return err
		}
		err = r.serve(q)
		if isRead(q.Request) && q.api.audit != nil && outcomeOf(err) == OutcomeForbidden {
			q.audit(Change{Action: "read", Detail: q.URL.RequestURI()}, err)
		}
		return err
	}
}

// notFound responds to a path without a route. A path that other servers would clean gets 400 instead of 404,
// because its sender meant a different path.
func notFound(q *request) error {
	path := strings.TrimPrefix(q.URL.Path, "/")
	for segment := range strings.SplitSeq(path, "/") {
		if path != "" && (segment == "" || segment == "." || segment == "..") {
			return lease.BadRequest("", "the path must not contain an empty, \".\" or \"..\" segment")
		}
	}
	return &lease.Error{Code: lease.CodeNotFound, Detail: "no route for " + q.Method + " at this path"}
}

// dispatch runs the request's handler. Router.ServeHTTP would first copy the request twice.
func (a *api) dispatch(w http.ResponseWriter, r *http.Request) {
	var match mux.RouteMatch
	a.routes.Match(r, &match)
	r.Pattern = ""
	if match.Route != nil {
		r.Pattern = match.Route.GetName()
	}
	match.Handler.ServeHTTP(w, r)
}

// matchPath matches paths as they were sent, without cleaning them and without the cost of mux's regular
// expressions. A pattern can end in one parameter: {name} matches any text, and any other parameter matches
// one segment.
func matchPath(pattern string) mux.MatcherFunc {
	prefix, _, hasParameter := strings.Cut(pattern, "{")
	anyText := strings.HasSuffix(pattern, "{name}")
	return func(r *http.Request, _ *mux.RouteMatch) bool {
		rest, ok := strings.CutPrefix(r.URL.EscapedPath(), prefix)
		if !hasParameter {
			return ok && rest == ""
		}
		return ok && (anyText || rest != "" && !strings.Contains(rest, "/"))
	}
}
