package httpapi

import (
	"bytes"
	"cmp"
	"io"
	"net/http"
	"net/url"
	"runtime"
	"runtime/pprof"
	"runtime/trace"
	"strconv"
	"time"

	"github.com/highwater/highwater/lease"
)

// maxProfileSeconds keeps a recording within writeTimeout.
const maxProfileSeconds = 60

// profileRoute serves runtime profiles. It avoids net/http/pprof, whose import would add unauthenticated handlers to
// the default mux of every program that embeds this package.
var profileRoute = newRoute("GET /debug/pprof/{name}", mayAdminister, operation[none, none]{
	query: []string{"seconds", "debug", "gc"},
	call:  serveProfile,
})

func serveProfile(q *request, _ none) (_ none, err error) {
	var out bytes.Buffer
	a, r := q.api, q.Request
	switch name := q.pathParameter(); name {
	case "profile":
		err = a.recordProfile(&out, r, 30, pprof.StartCPUProfile, pprof.StopCPUProfile)
	case "trace":
		err = a.recordProfile(&out, r, 1, trace.Start, trace.Stop)
	case "heap", "allocs", "goroutine":
		err = writeProfile(&out, r, name)
	default:
		err = &lease.Error{
			Code: lease.CodeNotFound, Detail: "unknown profile (allowed: profile, heap, allocs, goroutine, trace)",
		}
	}
	if err == nil {
		a.send(q.w, http.StatusOK, []string{http.DetectContentType(out.Bytes())}, out.Bytes())
	}
	return none{}, err
}

// recordProfile records for the requested time, or until the client disconnects or the node stops.
func (a *api) recordProfile(
	out io.Writer, r *http.Request, seconds int, start func(io.Writer) error, stop func(),
) error {
	values, err := parseQuery(r.URL.RawQuery, []string{"seconds"})
	if err != nil {
		return err
	}
	if seconds, err = intParameter(values, "seconds", seconds, 1, maxProfileSeconds); err != nil {
		return err
	}
	if start(out) != nil {
		return &lease.Error{Code: lease.CodeTooBusy, Detail: "another recording is running", RetryAfter: time.Second}
	}
	defer stop()
	select {
	case <-time.After(time.Duration(seconds) * time.Second):
	case <-r.Context().Done():
	case <-a.stopping:
	}
	return nil
}

func writeProfile(out io.Writer, r *http.Request, name string) error {
	values, err := parseQuery(r.URL.RawQuery, []string{"debug", "gc"})
	if err != nil {
		return err
	}
	debug, debugErr := intParameter(values, "debug", 0, 0, 2)
	gc, gcErr := intParameter(values, "gc", 0, 0, 1)
	if err := cmp.Or(debugErr, gcErr); err != nil {
		return err
	}
	if gc == 1 {
		runtime.GC()
	}
	return pprof.Lookup(name).WriteTo(out, debug)
}

func intParameter(values url.Values, name string, fallback, least, most int) (int, error) {
	if !values.Has(name) {
		return fallback, nil
	}
	n, err := strconv.Atoi(values.Get(name))
	if err != nil || n < least || n > most {
		return 0, lease.BadRequest(name, "must be an integer from %d to %d", least, most)
	}
	return n, nil
}
