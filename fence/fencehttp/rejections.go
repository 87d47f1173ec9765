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
	// Each error code gets rejectionLines log lines in a rejectionPeriod, so a flood of one does not hide the others.
	rejectionLines  = 5
	rejectionPeriod = 10 * time.Second
	// maxLogged is how many characters of a client's text are logged in one field.
	maxLogged = 400
)

// rejectionLog says why requests were rejected, because many programs do not show the body of a response.
type rejectionLog struct {
	logger hclog.Logger
	mu     sync.Mutex
	quotas map[lease.Code]logQuota
}

type logQuota struct {
	renewAt       time.Time
	left, omitted int
}

// add logs a rejection, unless its code has used up its lines. fields are key-value pairs.
func (l *rejectionLog) add(e *lease.Error, fields ...any) {
	omitted, ok := l.takeLine(e.Code)
	if !ok {
		return
	}
	fields = append(fields, "code", string(e.Code), "reason", loggable(e.Error()))
	if omitted > 0 {
		fields = append(fields, "omitted", omitted)
	}
	l.logger.Warn("rejected a request", fields...)
}

// takeLine reports whether a line may be logged, and how many were omitted since the code's previous one.
func (l *rejectionLog) takeLine(code lease.Code) (omitted int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	q := l.quotas[code]
	if now := time.Now(); !now.Before(q.renewAt) {
		q.renewAt, q.left = now.Add(rejectionPeriod), rejectionLines
	}
	omitted, ok = q.omitted, q.left > 0
	if ok {
		q.left, q.omitted = q.left-1, 0
	} else {
		q.omitted++
	}
	l.quotas[code] = q
	return omitted, ok
}

// logRejection leaves out the query, which can hold a signature, and another host's path, which can be a secret.
func (p *Proxy) logRejection(r *http.Request, e *lease.Error) {
	fields := []any{"client", r.RemoteAddr, "method", loggable(r.Method)}
	if !p.isForAnotherHost(r) && (r.URL.Host == "" || address(r.URL) == address(p.target)) {
		fields = append(fields, "path", loggable(r.URL.EscapedPath()))
	}
	p.rejections.add(e, fields...)
}

func loggable(text string) string { return printable.Line(fmt.Sprintf("%.*s", maxLogged, text)) }
