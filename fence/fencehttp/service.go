package fencehttp

import (
	"context"
	"io"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/fence/fencehttp/internal/rules"
)

// statusClass groups the service's responses. The first five classes follow the first digit of the status.
type statusClass int

const (
	class5xx    statusClass = 4
	classDenied statusClass = 5 // 401 and 403, which are counted separately from the other 4xx statuses
	classNone   statusClass = 6 // the client left before the service responded
)

var classLabels = [...]string{"1xx", "2xx", "3xx", "4xx", class5xx: "5xx", classDenied: "denied", classNone: "none"}

func classOf(status int) statusClass {
	if status == http.StatusUnauthorized || status == http.StatusForbidden {
		return classDenied
	}
	return min(max(statusClass(status/100-1), 0), class5xx)
}

// suspiciousStreak is how many requests in a row must be denied or get no response before the proxy logs a warning. A
// single such request is ordinary.
const suspiciousStreak = 5

// responses counts how the service behind the proxy has responded, either to reads or to writes. Reads and writes are
// counted separately, because a service that denies every write may still serve reads.
type responses struct {
	classes [len(classLabels)]atomic.Uint64
	streak  atomic.Int64 // how many requests in a row got a 5xx, were denied, or got no response
}

func (r *responses) byClass() map[string]uint64 {
	counts := map[string]uint64{}
	for class, label := range classLabels {
		counts[label] = r.classes[class].Load()
	}
	return counts
}

// observe counts a response of the service, and warns if the service seems to be failing.
func (p *Proxy) observe(r *http.Request, class statusClass) {
	counts := &p.writes
	if rules.IsRead(r.Method) {
		counts = &p.reads
	}
	counts.classes[class].Add(1)
	if class < class5xx {
		counts.streak.Store(0)
		p.reads.streak.Store(0)
		return
	}
	suspicious := counts.streak.Add(1) >= suspiciousStreak
	switch {
	case class == class5xx:
		p.warnOfService("the service responded with a server error", r)
	case class == classDenied && suspicious:
		p.warnOfService("the service keeps denying requests; check the secret in --backend-header, and the jobs' credentials", r)
	case suspicious:
		p.warnOfService("clients keep leaving before the service responds", r)
	}
}

func (p *Proxy) warnOfService(message string, r *http.Request) {
	fields := []any{"method", loggable(r.Method), "path", loggable(r.URL.Path)}
	if status := exchangeOf(r.Context()).status; status != 0 {
		fields = append(fields, "status", status)
	}
	p.log.warn(message, fields...)
}

// watchForHang detects a service that hangs. If the service neither reads the request's body nor responds for
// Config.Quarantine, it logs a warning, and counts the request in p.overdue until stop is called. It wraps the
// request's body to notice the reads.
func (p *Proxy) watchForHang(r *http.Request) (stop func()) {
	method, path := r.Method, r.URL.Path
	watching, cancel := context.WithCancel(context.Background())
	timer := time.AfterFunc(p.quarantine, func() {
		if watching.Err() != nil {
			return
		}
		p.overdue.Add(1)
		defer p.overdue.Add(-1)
		p.log.warn("the service has not responded for as long as a quarantine", "method", loggable(method), "path", loggable(path))
		<-watching.Done()
	})
	if r.ContentLength != 0 {
		r.Body = &watchedBody{r.Body, timer, p.quarantine}
	}
	return func() {
		timer.Stop()
		cancel()
	}
}

// watchedBody is a request body that pauses the timer with which watchForHang detects a hanging service. It stops the
// timer during each read, because waiting for the client is no hang of the service, and restarts it afterwards. A timer
// that has already fired is not restarted.
type watchedBody struct {
	io.ReadCloser
	timer  *time.Timer
	period time.Duration
}

func (b *watchedBody) Read(p []byte) (int, error) {
	if b.timer.Stop() {
		defer b.timer.Reset(b.period)
	}
	return b.ReadCloser.Read(p)
}
