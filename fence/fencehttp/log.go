package fencehttp

import (
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/highwater/highwater/internal/printable"
	"github.com/highwater/highwater/lease"
)

const (
	// Each message or error code gets logLines lines in a logPeriod, so a flood of one kind does not hide the others.
	logLines  = 5
	logPeriod = 10 * time.Second
	// maxLogged is how many characters of a client's text are logged in one field.
	maxLogged = 400
)

// boundedLog logs events that can occur with every request or connection. It limits the rate of lines for each kind of
// event, so that clients cannot flood the log.
type boundedLog struct {
	logger hclog.Logger
	mu     sync.Mutex
	quotas map[string]logQuota // by message, or by a rejection's error code
}

type logQuota struct {
	renewAt       time.Time
	left, omitted int
}

// rejection logs why a request was rejected, because many programs do not show the body of a response.
func (l *boundedLog) rejection(e *lease.Error, fields ...any) {
	l.add(string(e.Code), hclog.Warn, "rejected a request", append(fields, "code", string(e.Code), "reason", loggable(e.Error())))
}

func (l *boundedLog) warn(message string, fields ...any) { l.add(message, hclog.Warn, message, fields) }

func (l *boundedLog) error(message string, fields ...any) {
	l.add(message, hclog.Error, message, fields)
}

// add logs a line, unless the rate limit for its kind has been reached. kind is the message, or a rejection's error
// code. fields are key-value pairs.
func (l *boundedLog) add(kind string, level hclog.Level, message string, fields []any) {
	omitted, ok := l.takeLine(kind)
	if !ok {
		return
	}
	if omitted > 0 {
		fields = append(fields, "omitted", omitted)
	}
	l.logger.Log(level, message, fields...)
}

// takeLine reports whether the rate limit allows another line of the given kind. It also returns how many lines of that
// kind were omitted since the last one was logged.
func (l *boundedLog) takeLine(kind string) (omitted int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	q := l.quotas[kind]
	if now := time.Now(); !now.Before(q.renewAt) {
		q.renewAt, q.left = now.Add(logPeriod), logLines
	}
	omitted, ok = q.omitted, q.left > 0
	if ok {
		q.left, q.omitted = q.left-1, 0
	} else {
		q.omitted++
	}
	l.quotas[kind] = q
	return omitted, ok
}

// logFields returns the log fields that describe a request. It leaves out the query, which can hold a signature. If the
// request was meant for a server other than the guarded service, it also leaves out the path, which can be a secret.
func (p *Proxy) logFields(r *http.Request) []any {
	fields := []any{"client", r.RemoteAddr, "method", loggable(r.Method)}
	if !p.isForAnotherHost(r) && (r.URL.Host == "" || address(r.URL) == address(p.target)) {
		fields = append(fields, "path", loggable(r.URL.EscapedPath()))
	}
	return fields
}

func loggable(text string) string { return printable.Line(fmt.Sprintf("%.*s", maxLogged, text)) }
