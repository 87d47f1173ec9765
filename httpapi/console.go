package httpapi

import (
	"cmp"
	"embed"
	"net/http"
	"path"
)

// consoleFiles holds the web console, which uses the API like any other client. The file console/ui/NAME is
// served at /ui/NAME.
//
//go:embed console
var consoleFiles embed.FS

// consoleTypes replaces package mime, whose results depend on the host's configuration.
var consoleTypes = map[string][]string{
	".html": {"text/html; charset=utf-8"}, ".css": {"text/css; charset=utf-8"},
	".js": {"text/javascript; charset=utf-8"},
}

// consolePolicy lets the page load only its own files and call only its own node. It also forbids turning text into
// HTML or script, submitting forms, and framing the page.
const consolePolicy = "default-src 'none'; style-src 'self'; connect-src 'self'; img-src data:; " +
	"script-src 'self' 'sha256-HU9DHW6X26kyfIM+tZHxExaOz6V1zUqj0Tm3mHjnxWM='; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; " +
	"require-trusted-types-for 'script'; trusted-types 'none'"

// serveConsole serves / and /ui/{file}. Browsers do not cache them, so an old page never talks to an upgraded node.
func serveConsole(q *request, _ none) (none, error) {
	file := cmp.Or(q.URL.Path[1:], "index.html")
	body, err := consoleFiles.ReadFile("console/" + file)
	if err != nil {
		return none{}, notFound(q)
	}
	q.w.Header().Set("Content-Security-Policy", consolePolicy)
	q.w.Header().Set("Referrer-Policy", "no-referrer")
	q.api.send(q.w, http.StatusOK, consoleTypes[path.Ext(file)], body)
	return none{}, nil
}
