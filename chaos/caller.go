package chaos

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/lease"
)

// AttemptTimeout is how long a Caller waits before it records an unknown outcome. It exceeds a node's own limits: 5 s
// to find a leader, and 10 s for the result.
const AttemptTimeout = 16 * time.Second

// Caller is one client in a history. It sends each request exactly once, because a retry would hide the first outcome,
// and records the result. It is not safe for concurrent use.
type Caller struct {
	Name    string
	Timeout time.Duration // the time allowed beyond a request's wait; AttemptTimeout if zero

	history *History
	http    *http.Client
	apiKey  *func() string // a pointer keeps Caller comparable
	run     int64
	sent    int
	// proxied means that there may be a proxy, which can send a PUT or DELETE again after a node has failed to respond.
	proxied bool
}

var callers atomic.Int64

// NewCaller returns a client that records its requests in history. The holder names in its acquires are unique among
// all callers of this process.
func NewCaller(name string, history *History) *Caller {
	c := &Caller{Name: name, history: history, run: callers.Add(1)}
	c.setCredentials(func() string { return "" }, nil)
	return c
}

// setCredentials sets the API key and TLS configuration.
func (c *Caller) setCredentials(apiKey func() string, config *tls.Config) {
	c.apiKey = &apiKey
	c.http = &http.Client{
		Transport: &http.Transport{
			DialContext:        (&net.Dialer{Timeout: 2 * time.Second}).DialContext,
			TLSClientConfig:    config,
			DisableCompression: true,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// Close closes the caller's connections.
func (c *Caller) Close() { c.http.CloseIdleConnections() }

// unique returns a name that no other request uses.
func (c *Caller) unique() string {
	c.sent++
	return fmt.Sprintf("%s.%d.%d", c.Name, c.run, c.sent)
}

// Acquire asks for a lease under a holder name that no other acquire uses.
func (c *Caller) Acquire(ctx context.Context, endpoint, resource string, ttl time.Duration) Record {
	return c.Ask(ctx, endpoint, Record{Name: resource, TTLMs: ttl.Milliseconds()})
}

// Ask is Acquire with all options: Name, With or Limit, TTLMs or Session, WaitMs, LockDelayMs, MinHoldMs and Key.
func (c *Caller) Ask(ctx context.Context, endpoint string, r Record) Record {
	r.Op, r.Holder = OpAcquire, c.unique()
	return c.send(ctx, endpoint, r)
}

// Renew renews a lease. A TTL of zero keeps the current TTL.
func (c *Caller) Renew(ctx context.Context, endpoint, resource string, token lease.Token, ttl time.Duration) Record {
	return c.send(ctx, endpoint, Record{Op: OpRenew, Name: resource, Token: token, TTLMs: ttl.Milliseconds()})
}

// Release ends a lease.
func (c *Caller) Release(ctx context.Context, endpoint, resource string, token lease.Token) Record {
	return c.send(ctx, endpoint, Record{Op: OpRelease, Name: resource, Token: token})
}

// Get reads a lease, linearizably.
func (c *Caller) Get(ctx context.Context, endpoint, resource string) Record {
	return c.send(ctx, endpoint, Record{Op: OpGet, Name: resource})
}

// Next takes values of a sequence.
func (c *Caller) Next(ctx context.Context, endpoint, sequence string, count int) Record {
	return c.send(ctx, endpoint, Record{Op: OpNext, Name: sequence, Count: int64(count)})
}

// Queue reads a resource's waiters.
func (c *Caller) Queue(ctx context.Context, endpoint, resource string) Record {
	return c.send(ctx, endpoint, Record{Op: OpQueue, Name: resource})
}

// OpenSession creates a session.
func (c *Caller) OpenSession(ctx context.Context, endpoint string, ttl time.Duration) Record {
	return c.send(ctx, endpoint, Record{Op: OpSession, Holder: c.unique(), TTLMs: ttl.Milliseconds()})
}

// Heartbeat renews a session.
func (c *Caller) Heartbeat(ctx context.Context, endpoint, session string) Record {
	return c.send(ctx, endpoint, Record{Op: OpHeartbeat, Session: session})
}

// EndSession ends a session with all its leases.
func (c *Caller) EndSession(ctx context.Context, endpoint, session string) Record {
	return c.send(ctx, endpoint, Record{Op: OpEnd, Session: session})
}

// Again repeats an OpAcquire or OpNext request that has an idempotency key.
func (c *Caller) Again(ctx context.Context, endpoint string, r Record) Record {
	again := Record{Op: r.Op, Name: r.Name, With: r.With, Key: r.Key, Session: r.Session, WaitMs: r.WaitMs,
		LockDelayMs: r.LockDelayMs, MinHoldMs: r.MinHoldMs, Limit: r.Limit, Count: r.Count}
	if r.Op == OpAcquire {
		again.Holder = r.Holder
		if r.Session == "" {
			again.TTLMs = r.TTLMs
		}
	}
	return c.send(ctx, endpoint, again)
}

// Batch sends several operations in one request. Each gets its own record, with the request's times.
func (c *Caller) Batch(ctx context.Context, endpoint string, all []Record) []Record {
	operations := make([]any, len(all))
	for i := range all {
		r := &all[i]
		if r.Op == OpAcquire {
			r.Holder = c.unique()
		}
		_, _, fields := requestOf(r)
		if fields == nil {
			fields = map[string]any{}
		}
		fields["op"] = r.Op
		switch r.Op {
		case OpNext:
			fields["sequence"] = r.Name
		case OpRelease:
			fields["token"] = r.Token
			fallthrough
		default:
			fields["resource"] = r.Name
		}
		operations[i] = fields
	}
	batch := Record{Endpoint: endpoint}
	got := c.exchange(ctx, &batch, http.MethodPost, "/v1/batch", map[string]any{"operations": operations})
	var results struct {
		Results []json.RawMessage `json:"results"`
	}
	if batch.Status == http.StatusOK && !got.fromProxy(batch.Status) {
		if err := json.Unmarshal(got.body, &results); err != nil || len(results.Results) != len(all) {
			batch.Outcome = Unknown
			expect(&batch, false, got.body)
		}
	} else if batch.Status != 0 {
		readReply(&batch, got)
	}
	for i := range all {
		r := &all[i]
		r.Client, r.Endpoint, r.Invoke, r.Return = c.Name, batch.Endpoint, batch.Invoke, batch.Return
		r.Status, r.Outcome, r.Code, r.Detail = batch.Status, batch.Outcome, batch.Code, batch.Detail
		if len(results.Results) == len(all) {
			var one struct {
				Status int `json:"status"`
			}
			body := results.Results[i]
			_ = json.Unmarshal(body, &one) // readReply reports a malformed body
			r.Status = one.Status
			readReply(r, reply{contentType: problemType, body: body, namesNode: true})
		}
		c.history.Add(*r)
	}
	return all
}

// LeasePath is the path of a resource's lease.
func LeasePath(resource string) string { return "/v1/leases/" + escapeName(resource) }

func escapeName(name string) string {
	segments := strings.Split(name, "/")
	for i, s := range segments {
		segments[i] = url.PathEscape(s)
	}
	return strings.Join(segments, "/")
}

// requestOf returns the HTTP request for a record. The body is nil if there is none.
func requestOf(r *Record) (method, path string, body map[string]any) {
	switch r.Op {
	case OpAcquire:
		body = map[string]any{"holder": r.Holder}
		if r.Session != "" {
			body["session"] = r.Session
		} else {
			body["ttl_ms"] = r.TTLMs
		}
		if r.WaitMs != 0 {
			body["wait_ms"] = r.WaitMs
		}
		if r.LockDelayMs != 0 {
			body["lock_delay_ms"] = r.LockDelayMs
		}
		if r.MinHoldMs != 0 {
			body["min_hold_ms"] = r.MinHoldMs
		}
		if r.Limit != 0 {
			body["limit"] = r.Limit
		}
		if len(r.With) > 0 {
			body["resources"] = r.Names()
			return http.MethodPost, "/v1/leases", body
		}
		return http.MethodPost, LeasePath(r.Name), body
	case OpRenew:
		body = map[string]any{"token": r.Token}
		if r.TTLMs != 0 {
			body["ttl_ms"] = r.TTLMs
		}
		return http.MethodPut, LeasePath(r.Name), body
	case OpRelease:
		return http.MethodDelete, LeasePath(r.Name) + "?token=" + r.Token.String(), nil
	case OpRevoke:
		return http.MethodDelete, LeasePath(r.Name) + "?force=true&token=" + r.Token.String(), nil
	case OpGet:
		return http.MethodGet, LeasePath(r.Name), nil
	case OpNext:
		return http.MethodPost, "/v1/sequences/" + escapeName(r.Name), map[string]any{"count": r.Count}
	case OpQueue:
		return http.MethodGet, "/v1/queues/" + escapeName(r.Name), nil
	case OpSession:
		return http.MethodPost, "/v1/sessions", map[string]any{"holder": r.Holder, "ttl_ms": r.TTLMs}
	case OpHeartbeat:
		return http.MethodPut, "/v1/sessions/" + r.Session, nil
	case OpEnd:
		return http.MethodDelete, "/v1/sessions/" + r.Session, nil
	}
	panic("no request: " + string(r.Op))
}

func (c *Caller) send(ctx context.Context, endpoint string, r Record) Record {
	r.Endpoint = endpoint
	method, path, body := requestOf(&r)
	if c.proxied && (r.Op == OpRevoke || r.Op == OpEnd) {
		// Add an idempotency key, because a proxy may send the request twice. Without a key, the second attempt would
		// be refused although the first succeeded.
		r.Key = c.unique()
	}
	got := c.exchange(ctx, &r, method, path, body)
	if r.Status != 0 {
		readReply(&r, got)
	}
	turnedAway := r.Status >= http.StatusInternalServerError || r.Code == lease.CodeTooBusy
	if c.proxied && turnedAway && (method == http.MethodPut || method == http.MethodDelete) {
		r.Outcome = Unknown // the proxy may have retried, and an earlier attempt may have been applied
	}
	c.history.Add(r)
	return r
}

// exchange sends a request, and records its times and either its status or the outcome of its failure.
func (c *Caller) exchange(ctx context.Context, r *Record, method, path string, body map[string]any) reply {
	timeout := cmp.Or(c.Timeout, AttemptTimeout)
	ctx, cancel := context.WithTimeout(ctx, timeout+time.Duration(r.WaitMs)*time.Millisecond)
	defer cancel()
	r.Client = c.Name
	r.Invoke = c.history.Now()
	status, got, err := c.roundTrip(ctx, method, r.Endpoint+path, r.Key, body)
	r.Return = c.history.Now()
	if err != nil {
		r.Outcome, r.Detail = outcomeOf(err), err.Error()
		return reply{}
	}
	r.Status = status
	return got
}

func (c *Caller) roundTrip(ctx context.Context, method, target, key string, body map[string]any) (int, reply, error) {
	var payload io.Reader
	if body != nil {
		b, err := json.Marshal(body)
		if err != nil {
			return 0, reply{}, err
		}
		payload = bytes.NewReader(b)
	}
	req, err := http.NewRequestWithContext(ctx, method, target, payload)
	if err != nil {
		return 0, reply{}, err
	}
	if body != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	if key != "" {
		// Use lower case, because net/http retries a request by itself if it finds the header Idempotency-Key. Each
		// request must be sent exactly once.
		req.Header["idempotency-key"] = []string{key}
	}
	if apiKey := (*c.apiKey)(); apiKey != "" {
		req.Header.Set("Authorization", "Bearer "+apiKey)
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return 0, reply{}, err
	}
	defer resp.Body.Close()
	got, err := io.ReadAll(io.LimitReader(resp.Body, 1<<20))
	c.history.sawCluster(resp.Header.Get("Highwater-Cluster"))
	return resp.StatusCode, reply{resp.Header.Get("Content-Type"), got, resp.Header.Get("Highwater-Node") != ""}, err
}

// outcomeOf returns the outcome of a request without a response. Only a dial error shows that nothing was sent.
func outcomeOf(err error) Outcome {
	var op *net.OpError
	if errors.As(err, &op) && op.Op == "dial" {
		return Refused
	}
	return Unknown
}
