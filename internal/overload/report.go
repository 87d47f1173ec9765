package overload

import (
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

// Limit names a limit in logs and metrics. A server may add its own.
type Limit string

// The limits that a [Limiter] reports by itself.
const (
	Connections   Limit = "connections"    // a new connection evicted a stalled connection, or had to wait
	LongRequests  Limit = "long_requests"  // too many waits and streams were open; see Limiter.Park
	RequestMemory Limit = "request_memory" // no memory was free for a body or a response
	SlowClient    Limit = "slow_client"    // a stalled client lost its buffer to another request
	HeaderTimeout Limit = "header_timeout" // the TLS handshake or the request's headers took too long
	HeaderSize    Limit = "header_size"
	BodyTimeout   Limit = "body_timeout"
	WriteTimeout  Limit = "write_timeout"
	IdleTimeout   Limit = "idle_timeout"
)

// logInterval is the least time between two log lines about one limit.
const logInterval = time.Minute

// reporter counts and logs reached limits.
type reporter struct {
	logger hclog.Logger
	mu     sync.Mutex
	limits map[Limit]tally
}

type tally struct {
	total, logged uint64 // logged is the total at the last log line
	loggedAt      time.Time
}

func newReporter(logger hclog.Logger) *reporter {
	r := &reporter{logger: logger, limits: map[Limit]tally{}}
	r.Declare(Connections, LongRequests, RequestMemory, SlowClient,
		HeaderSize, HeaderTimeout, BodyTimeout, WriteTimeout, IdleTimeout)
	return r
}

// Declare makes limits appear in Counts before they are reached, so that an alert can see the first increase.
func (r *reporter) Declare(limits ...Limit) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, limit := range limits {
		if _, ok := r.limits[limit]; !ok {
			r.limits[limit] = tally{}
		}
	}
}

// Reached counts a limit, and logs it unless that was done in the last minute. args are logged as key-value pairs.
func (r *reporter) Reached(limit Limit, detail string, args ...any) {
	r.mu.Lock()
	t := r.limits[limit]
	t.total++
	var times uint64
	if time.Since(t.loggedAt) >= logInterval {
		times, t.logged, t.loggedAt = t.total-t.logged, t.total, time.Now()
	}
	r.limits[limit] = t
	r.mu.Unlock()
	if times == 0 {
		return
	}
	level := hclog.Warn
	if limit == IdleTimeout { // log at a lower level, because it is normal for an unused connection to time out
		level = hclog.Debug
	}
	args = append([]any{"limit", string(limit), "times", times, "detail", detail}, args...)
	r.logger.Log(level, "limit reached", args...)
}

// Refuse reports a limit and returns the too-busy *lease.Error for the client.
func (r *reporter) Refuse(limit Limit, detail string) error {
	r.Reached(limit, detail)
	return tooBusy(detail)
}

// Counts returns how often each limit has been reached.
func (r *reporter) Counts() map[Limit]uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	counts := make(map[Limit]uint64, len(r.limits))
	for limit, t := range r.limits {
		counts[limit] = t.total
	}
	return counts
}
