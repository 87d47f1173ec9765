package client_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// step handles one attempt.
type step = func(*http.Request) (*http.Response, error)

// bubble runs a subtest on simulated time.
func bubble(t *testing.T, name string, test func(*testing.T)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
}

// script is an http.RoundTripper that handles each attempt with the next step, and repeats the last step.
type script struct {
	mu    sync.Mutex
	steps []step
	sent  []string    // host and method of each attempt
	at    []time.Time // start of each attempt

	stepsWrite bool         // the steps call wrote themselves
	suspended  atomic.Int64 // nanoseconds of system suspend
}

func (s *script) RoundTrip(r *http.Request) (*http.Response, error) {
	s.mu.Lock()
	step := s.steps[min(len(s.sent), len(s.steps)-1)]
	s.sent = append(s.sent, r.Method+" "+r.URL.Host)
	s.at = append(s.at, time.Now())
	s.mu.Unlock()
	if !s.stepsWrite {
		wrote(r)
	}
	return step(r)
}

// wrote reports that a request was written, as net/http does.
func wrote(r *http.Request) {
	if trace := httptrace.ContextClientTrace(r.Context()); trace != nil && trace.WroteRequest != nil {
		trace.WroteRequest(httptrace.WroteRequestInfo{})
	}
}

func (s *script) then(steps ...step) *script {
	s.steps = append(s.steps, steps...)
	return s
}

func say(status int, body string, header ...string) step {
	return func(*http.Request) (*http.Response, error) {
		h := http.Header{"Content-Type": {"application/json"}}
		if status >= 400 {
			h.Set("Content-Type", "application/problem+json")
		}
		for i := 0; i+1 < len(header); i += 2 {
			h.Set(header[i], header[i+1])
		}
		return &http.Response{StatusCode: status, Header: h, Body: io.NopCloser(strings.NewReader(body))}, nil
	}
}

func problem(name string, status int, members string) string {
	return fmt.Sprintf(`{"type":"urn:highwater:problem:%s","title":"t","status":%d,"detail":"d"%s}`,
		name, status, members)
}

var (
	notDialled = func(*http.Request) (*http.Response, error) {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: errors.New("connection refused")}
	}
	notTrusted = func(*http.Request) (*http.Response, error) {
		return nil, &tls.CertificateVerificationError{Err: x509.UnknownAuthorityError{}}
	}
	cut  = func(*http.Request) (*http.Response, error) { return nil, io.ErrUnexpectedEOF }
	hang = func(r *http.Request) (*http.Response, error) {
		<-r.Context().Done()
		return nil, context.Cause(r.Context())
	}
	noLeader = say(503, problem("no-leader", 503, `,"applied":"no"`), "Retry-After", "1")
	doubt    = say(503, problem("outcome-unknown", 503, `,"applied":"unknown"`), "Retry-After", "1")
	held     = say(409, problem("lease-held", 409,
		`,"holder":"B","current_token":7,"remaining_ms":1500,"reason":"held"`))
	granted   = say(201, `{"resource":"a/b","holder":"A","token":8,"ttl_ms":15000,"remaining_ms":15000,"new":{}}`)
	renewed   = say(200, `{"resource":"a/b","holder":"A","token":8,"ttl_ms":15000,"remaining_ms":15000}`)
	lost      = say(410, problem("lease-lost", 410, `,"reason":"revoked"`))
	busy      = say(429, problem("too-busy", 429, ``), "Retry-After", "1")
	forbidden = say(403, problem("forbidden", 403, ``))
	taken     = say(200, `{"name":"s","first":5,"last":6}`)
	released  = say(200, `{"released":true}`)
)

func newClient(t *testing.T, s *script, config client.Config) *client.Client {
	t.Helper()
	if config.Endpoints == nil {
		config.Endpoints = []string{"http://n1", "http://n2", "http://n3"}
	}
	if s != nil {
		config.HTTP = &http.Client{Transport: s}
	}
	c, err := client.New(config)
	if err != nil {
		t.Fatal(err)
	}
	if s != nil {
		c.UseTestClock(func() time.Duration { return time.Duration(s.suspended.Load()) })
		c.RunInline()
	}
	return c
}

// The calls under test. Each returns its outcome.
var calls = map[string]func(context.Context, *client.Client) error{
	"acquire": func(ctx context.Context, c *client.Client) error {
		_, err := c.Acquire(ctx, lease.AcquireRequest{Resource: "a/b", Holder: "A"})
		return err
	},
	"renew": func(ctx context.Context, c *client.Client) error {
		_, err := c.Renew(ctx, lease.RenewRequest{Resource: "a/b", Token: 8})
		return err
	},
	"release": func(ctx context.Context, c *client.Client) error {
		return c.Release(ctx, lease.ReleaseRequest{Resource: "a/b", Token: 8})
	},
	"next": func(ctx context.Context, c *client.Client) error {
		_, err := c.Next(ctx, lease.NextRequest{Name: "s", Count: 2})
		return err
	},
	"move": func(ctx context.Context, c *client.Client) error {
		_, err := c.MoveLeader(ctx, "")
		return err
	},
	"get": func(ctx context.Context, c *client.Client) error {
		_, err := c.Get(ctx, "a/b")
		return err
	},
}

// The results of the attempts decide what is retried, and which error the caller gets.
func TestOutcomesDecideRetriesAndErrors(t *testing.T) {
	type steps = []step
	const many = -1
	errForbidden := &lease.Error{Code: lease.CodeForbidden}
	tests := []struct {
		name  string
		call  string
		steps steps
		want  *lease.Error // nil: success
		sent  int
	}{
		{"granted", "acquire", steps{granted}, nil, 1},
		{"not sent, then granted", "acquire", steps{notDialled, notDialled, granted}, nil, 3},
		{"not trusted, then granted", "acquire", steps{notTrusted, granted}, nil, 2},
		{"not applied, then granted", "acquire", steps{noLeader, granted}, nil, 2},
		{"not applied by anyone, then granted", "acquire", steps{noLeader, noLeader, noLeader, granted}, nil, 4},
		{"refused", "acquire", steps{held}, lease.ErrLeaseHeld, 1},
		{"cut off, then granted", "acquire", steps{cut, granted}, nil, 2},
		{"hangs, then granted", "acquire", steps{hang, granted}, nil, 2},
		{"in doubt, then granted", "acquire", steps{doubt, granted}, nil, 2},
		{"in doubt, then refused", "acquire", steps{doubt, held}, lease.ErrLeaseHeld, 2},
		{"not a node, then granted", "acquire", steps{say(404, `<html>`), say(302, ``), granted}, nil, 3},
		{"cut off", "acquire", steps{cut}, lease.ErrOutcomeUnknown, many},
		{"hangs", "acquire", steps{hang}, lease.ErrOutcomeUnknown, many},
		{"in doubt", "acquire", steps{doubt}, lease.ErrOutcomeUnknown, many},
		{"not sent, then cut off", "acquire", steps{notDialled, cut}, lease.ErrOutcomeUnknown, many},
		{"cut off, then busy", "acquire", steps{cut, busy}, lease.ErrOutcomeUnknown, many},
		{"cut off, busy, then granted", "acquire", steps{cut, busy, granted}, nil, 3},
		{"cut off, then forbidden", "acquire", steps{cut, forbidden}, lease.ErrOutcomeUnknown, 2},
		{"hangs, then forbidden", "acquire", steps{hang, forbidden}, lease.ErrOutcomeUnknown, 2},
		{"slow grant, then forbidden", "acquire", steps{after(time.Second, granted), forbidden}, nil, 2},
		{"forbidden twice", "acquire", steps{after(time.Second, forbidden), forbidden}, errForbidden, 2},
		{"truncated", "acquire", steps{say(201, `{"resource":"a/b"`)}, lease.ErrOutcomeUnknown, many},
		{"no token", "acquire", steps{say(201, `{"resource":"a/b","ttl_ms":15000}`)}, lease.ErrOutcomeUnknown, many},
		{"wrong resource", "acquire", steps{say(201, `{"token":8,"ttl_ms":15000}`)}, lease.ErrOutcomeUnknown, many},
		{"a proxy's error", "acquire", steps{say(502, `<html>`)}, lease.ErrOutcomeUnknown, many},
		{"not a node", "acquire", steps{say(404, `<html>`)}, lease.ErrNoLeader, many},

		{"not sent, then moved", "move", steps{notDialled, say(200, `{"leader":"n2"}`)}, nil, 2},
		{"cut off", "move", steps{cut}, lease.ErrOutcomeUnknown, 1},
		{"hangs", "move", steps{hang}, lease.ErrOutcomeUnknown, 1},

		{"released", "release", steps{released}, nil, 1},
		{"not sent, then released", "release", steps{notDialled, released}, nil, 2},
		{"cut off, then released", "release", steps{cut, released}, nil, 2},
		{"in doubt, then forgotten", "release", steps{doubt, lost}, lease.ErrLeaseLost, 2},

		{"cut off, then renewed", "renew", steps{cut, renewed}, nil, 2},
		{"hangs, then renewed", "renew", steps{hang, renewed}, nil, 2},
		{"in doubt, then renewed", "renew", steps{doubt, renewed}, nil, 2},
		{"in doubt, then lost", "renew", steps{doubt, lost}, lease.ErrLeaseLost, 2},
		{"another error", "renew", steps{busy}, lease.ErrTooBusy, 1},

		{"cut off, then taken", "next", steps{cut, taken}, nil, 2},
		{"cut off, then read", "get", steps{cut, renewed}, nil, 2},
		{"in doubt", "get", steps{doubt}, lease.ErrNoLeader, many},
		{"a proxy's error", "get", steps{say(502, `<html>`)}, lease.ErrNoLeader, many},
		{"hangs, then forbidden", "get", steps{hang, forbidden}, errForbidden, 2},
	}
	for _, test := range tests {
		t.Run(test.call+"/"+test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := new(script).then(test.steps...)
				err := calls[test.call](t.Context(), newClient(t, s, client.Config{}))
				if (test.want == nil) != (err == nil) || (test.want != nil && !errors.Is(err, test.want)) {
					t.Errorf("err = %v, want %v", err, test.want)
				}
				if test.sent != many && len(s.sent) != test.sent {
					t.Errorf("sent %v, want %d attempts", s.sent, test.sent)
				}
			})
		})
	}
}

// A retry tries another endpoint first, and the next call starts at the one that responded.
func TestEndpointsAreRotatedAfterAFailure(t *testing.T) {
	s := new(script).then(noLeader, notDialled, granted, granted)
	c := newClient(t, s, client.Config{})
	for range 2 {
		if err := calls["acquire"](t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	if got, want := strings.Join(s.sent, ", "), "POST n1, POST n2, POST n3, POST n3"; got != want {
		t.Errorf("sent %s, want %s", got, want)
	}
}

// If all endpoints ask for a delay of a second, the next round begins no earlier. None begins after RetryFor.
func TestRetryAfterDelaysTheNextRound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := new(script).then(noLeader)
		err := calls["acquire"](t.Context(), newClient(t, s, client.Config{RetryFor: 2500 * time.Millisecond}))
		if !errors.Is(err, lease.ErrNoLeader) {
			t.Errorf("err = %v, want no-leader", err)
		}
		if len(s.sent) != 9 {
			t.Fatalf("%d attempts, want three rounds of three", len(s.sent))
		}
		for round := 1; round < 3; round++ {
			if waited := s.at[3*round].Sub(s.at[3*round-1]); waited < time.Second || waited > 2*time.Second {
				t.Errorf("waited %v before round %d, want 1 s or a little more", waited, round)
			}
		}
	})
}

// If one attempt may have been applied, no later attempt makes the client report the request as not applied.
func TestUnknownOutcomeSurvivesLaterAttempts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, call := range []string{"renew", "next"} {
			s := new(script).then(cut, noLeader)
			err := calls[call](t.Context(), newClient(t, s, client.Config{}))
			var known *lease.Error
			if !errors.As(err, &known) || known.Code != lease.CodeOutcomeUnknown ||
				known.Applied != lease.AppliedUnknown {
				t.Errorf("%s: err = %v, want outcome-unknown", call, err)
			}
		}
		// A read never has an unknown outcome.
		s := new(script).then(cut, noLeader)
		if err := calls["get"](t.Context(), newClient(t, s, client.Config{})); !errors.Is(err, lease.ErrNoLeader) {
			t.Errorf("get: err = %v, want no-leader", err)
		}
	})
}

// A node's no-leader response is reported in preference to another node's silence, in either order.
func TestNoLeaderIsReportedOverSilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, step := range []int{0, 1} {
			s := new(script)
			for i := range 200 {
				if i%2 == step {
					s.then(noLeader)
				} else {
					s.then(notDialled)
				}
			}
			err := calls["renew"](t.Context(), newClient(t, s, client.Config{}))
			if !errors.Is(err, lease.ErrNoLeader) || strings.Contains(err.Error(), "no node responded") {
				t.Errorf("err = %v, want what the node said", err)
			}
		}
	})
}

// A restore can read its file only once, so it selects a node that has just responded. It skips a dead node and one
// without a leader.
func TestRestoreFindsANode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		read := func(r *http.Request) (*http.Response, error) {
			if file, err := io.ReadAll(r.Body); err != nil || string(file) != "backup" {
				t.Errorf("it was sent %q, %v", file, err)
			}
			return say(200, `{"floor":9,"last_token":9,"leases_ended":1,"frozen":[]}`)(r)
		}
		s := new(script).then(notDialled, noLeader, say(200, `{"floor":1,"last_token":2}`), read)
		c := newClient(t, s, client.Config{})
		done, err := c.Restore(t.Context(), strings.NewReader("backup"), lease.RestoreRequest{})
		if want := "GET n1,GET n2,GET n3,POST n3"; err != nil || done.Floor != 9 || strings.Join(s.sent, ",") != want {
			t.Errorf("%+v, %v, sent %v, want %s", done, err, s.sent, want)
		}
	})
}

// A request that cannot be retried, or has no time limit, skips a frozen node that accepts connections but never
// responds.
func TestFirstEndpointHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := new(script).then(hang, say(200, "backup"))
		var got strings.Builder
		c := newClient(t, s, client.Config{})
		if err := c.Backup(t.Context(), &got, false); err != nil || got.String() != "backup" {
			t.Errorf("backup: %q, %v, sent %v", got.String(), err, s.sent)
		}
		s = new(script).then(hang, say(200, `{"floor":1,"last_token":2}`), say(200, `{"id":"n1"}`))
		err := newClient(t, s, client.Config{}).RemoveNode(t.Context(), "n1")
		if want := "GET n1,GET n2,DELETE n2"; err != nil || strings.Join(s.sent, ",") != want {
			t.Errorf("remove: %v, sent %v, want %s", err, s.sent, want)
		}
	})
}

// The error of a cancelled call matches the context's error, and also gives the request's outcome.
func TestCancelledCallReportsItsOutcome(t *testing.T) {
	for name, test := range map[string]struct {
		step step
		want *lease.Error
	}{
		"under way": {hang, lease.ErrOutcomeUnknown},
		"waiting":   {noLeader, lease.ErrNoLeader},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
				defer cancel()
				began := time.Now()
				err := calls["acquire"](ctx, newClient(t, new(script).then(test.step), client.Config{}))
				if !errors.Is(err, test.want) || !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("err = %v, want %v and context.DeadlineExceeded", err, test.want)
				}
				if took := time.Since(began); took != 500*time.Millisecond {
					t.Errorf("took %v after a context of 500ms", took)
				}
				time.Sleep(time.Minute) // the withdrawal ends
			})
		})
	}
}

func TestOneAttemptNeverRetries(t *testing.T) {
	for _, step := range []step{notDialled, noLeader, doubt, cut} {
		for name, call := range calls {
			s := new(script).then(step)
			c := newClient(t, s, client.Config{OneAttempt: true})
			if err := call(t.Context(), c); err == nil {
				t.Errorf("%s: no error", name)
			}
			if len(s.sent) != 1 {
				t.Errorf("%s: sent %v, want one attempt", name, s.sent)
			}
		}
	}
}

func TestDeadlineCountsFromTheSuccessfulAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		s := new(script).then(noLeader, noLeader, noLeader, after(1200*time.Millisecond, granted), hang)
		c := newClient(t, s, client.Config{})
		grant, err := c.Acquire(t.Context(), lease.AcquireRequest{Resource: "a/b", Holder: "A"})
		if err != nil {
			t.Fatal(err)
		}
		if time.Since(began) < time.Second {
			t.Fatal("the answer took no time, so this shows nothing")
		}
		if want := s.at[3].Add(15 * time.Second); !grant.Deadline.Equal(want) {
			t.Errorf("deadline is %v after the successful attempt, want 15s", grant.Deadline.Sub(s.at[3]))
		}
	})
}

// A renewal that does not move the deadline keeps the TTL, and reports the remaining time.
func TestDeadlineOfShortRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClient(t, new(script).then(lasting(time.Minute, 20*time.Second)), client.Config{})
		grant, err := c.Renew(t.Context(), lease.RenewRequest{Resource: "a/b", Token: 8, TTL: 5 * time.Second})
		if err != nil {
			t.Fatal(err)
		}
		if left := time.Until(grant.Deadline); left != 20*time.Second {
			t.Errorf("%v left, want the 20s that remain", left)
		}
	})
}

// A grant that expires before its response arrives is reported as lost.
func TestGrantThatArrivesExpiredIsLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		late := after(2*time.Second, say(201, `{"resource":"a/b","token":8,"ttl_ms":2000,"remaining_ms":2000}`))
		c := newClient(t, new(script).then(late), client.Config{})
		_, err := c.Acquire(t.Context(), lease.AcquireRequest{Resource: "a/b", Holder: "A", TTL: 2 * time.Second})
		if !errors.Is(err, lease.ErrLeaseLost) {
			t.Errorf("err = %v, want lease-lost", err)
		}
	})
}

// An error keeps the fields of the response.
func TestErrorKeepsTheResponsesFields(t *testing.T) {
	_, err := newClient(t, new(script).then(held), client.Config{}).
		Acquire(t.Context(), lease.AcquireRequest{Resource: "a/b", Holder: "A"})
	var known *lease.Error
	if !errors.As(err, &known) {
		t.Fatalf("err = %v", err)
	}
	if known.Holder != "B" || known.CurrentToken != 7 || known.Remaining != 1500*time.Millisecond ||
		known.Reason != lease.ReasonHeld {
		t.Errorf("got %+v", known)
	}
}

// A request that exceeds a limit is refused before it is sent.
func TestInvalidRequestIsNotSent(t *testing.T) {
	s := new(script).then(granted)
	c := newClient(t, s, client.Config{})
	ctx := t.Context()
	_, acquired := c.Acquire(ctx, lease.AcquireRequest{Resource: "a/../b", Holder: "A"})
	_, renewed := c.Renew(ctx, lease.RenewRequest{Resource: "a", Token: 0})
	_, got := c.Get(ctx, "")
	_, looked := c.Token(ctx, lease.MaxToken+1)
	_, taken := c.Next(ctx, lease.NextRequest{Name: "s", Count: -1})
	for i, err := range []error{acquired, renewed, got, looked, taken} {
		if !errors.Is(err, lease.ErrBadRequest) {
			t.Errorf("%d: err = %v, want bad-request", i, err)
		}
	}
	if len(s.sent) != 0 {
		t.Errorf("sent %v", s.sent)
	}
}

func TestNewRefusesInvalidEndpoints(t *testing.T) {
	for _, endpoint := range []string{"", "127.0.0.1:8400", "ftp://a", "http://", "http://a/v1",
		"http://u@a", "http://a?b", ":", "http://a,http://b"} {
		if _, err := client.New(client.Config{Endpoints: []string{endpoint}}); !errors.Is(err, lease.ErrBadRequest) {
			t.Errorf("%q: err = %v, want bad-request", endpoint, err)
		}
	}
	if _, err := client.New(client.Config{}); !errors.Is(err, lease.ErrBadRequest) {
		t.Errorf("no endpoint: err = %v, want bad-request", err)
	}
}

// A name reaches the server unchanged.
func TestNamesReachTheServerUnchanged(t *testing.T) {
	var got string
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		got = strings.TrimPrefix(r.URL.Path, "/v1/leases/")
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(404)
		io.WriteString(w, problem("not-held", 404, ""))
	}))
	defer server.Close()
	c := newClient(t, nil, client.Config{Endpoints: []string{server.URL}})
	for _, name := range []string{"a", "a/b", "a b", "a?b", "a#b", "a%2Fb", "a%", "a&b=c", "a;b",
		"a+b", "é/🔒", "a.b/..c", strings.Repeat("ü", 256)} {
		if _, err := c.Get(t.Context(), name); !errors.Is(err, lease.ErrNotHeld) {
			t.Errorf("%q: err = %v, want not-held", name, err)
		}
		if got != name {
			t.Errorf("%q arrived as %q", name, got)
		}
	}
}

// A listing reads all pages, each from where the previous one ended.
func TestPagesAreAllRead(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		one := func(name string) string {
			return fmt.Sprintf(`{"resource":%q,"holder":"A","token":1,"ttl_ms":1000,"remaining_ms":1000}`, name)
		}
		switch q := r.URL.Query(); q.Get("prefix") + "|" + q.Get("after") {
		case "a&|":
			fmt.Fprintf(w, `{"leases":[%s,%s],"next":"a&2"}`, one("a&1"), one("a&2"))
		case "a&|a&2":
			fmt.Fprintf(w, `{"leases":[%s]}`, one("a&3"))
		case "loop|", "loop|x":
			fmt.Fprintf(w, `{"leases":[%s],"next":"x"}`, one("loop"))
		default:
			t.Errorf("asked for %s", r.URL)
			w.WriteHeader(404)
		}
	}))
	defer server.Close()
	c := newClient(t, nil, client.Config{Endpoints: []string{server.URL}})
	var names []string
	for l, err := range c.List(t.Context(), "a&") {
		if err != nil {
			t.Fatal(err)
		}
		names = append(names, l.Resource)
	}
	if got := strings.Join(names, " "); got != "a&1 a&2 a&3" {
		t.Errorf("listed %s", got)
	}
	var last error
	for _, err := range c.List(t.Context(), "loop") {
		last = err
	}
	if last == nil {
		t.Error("a listing that goes in circles ended without an error")
	}
}

// The client stops reading an endless response.
func TestResponseSizeIsBounded(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		chunk := []byte(strings.Repeat(" ", 1<<20))
		for {
			if _, err := w.Write(chunk); err != nil {
				return
			}
		}
	}))
	defer server.Close()
	c := newClient(t, nil, client.Config{Endpoints: []string{server.URL}, OneAttempt: true})
	if _, err := c.Get(t.Context(), "a"); err == nil {
		t.Error("no error")
	}
}

// The client opens no more connections than it has concurrent requests.
func TestConnectionsAreKept(t *testing.T) {
	const atOnce = 8
	var opened atomic.Int32
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		io.WriteString(w, `{"released":true}`)
	}))
	server.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew {
			opened.Add(1)
		}
	}
	server.Start()
	defer server.Close()
	c := newClient(t, nil, client.Config{Endpoints: []string{server.URL}, DisableBatching: true})
	var running sync.WaitGroup
	for range atOnce {
		running.Go(func() {
			for range 50 {
				if err := calls["release"](t.Context(), c); err != nil {
					t.Error(err)
				}
			}
		})
	}
	running.Wait()
	// net/http may dial for a request that a freed connection then serves.
	if n := opened.Load(); n > 4*atOnce {
		t.Errorf("opened %d connections for %d requests at once", n, atOnce)
	}
}

// net/http retries a request by itself if it has an Idempotency-Key header and its connection broke. If that retry
// cannot be sent, the first attempt may still have been applied.
func TestFailedResendByNetHTTPHasAnUnknownOutcome(t *testing.T) {
	t.Run("default", func(t *testing.T) { testFailedResend(t, nil) })
	t.Run("net/http", func(t *testing.T) { testFailedResend(t, &http.Client{Transport: new(http.Transport)}) })
}

func testFailedResend(t *testing.T, custom *http.Client) {
	var requests atomic.Int32
	var server *httptest.Server
	server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if requests.Add(1) == 1 {
			io.WriteString(w, `{"name":"s","first":1,"last":1}`) // and the connection is kept
			return
		}
		if r.Header.Get("Idempotency-Key") != "k" {
			t.Errorf("the key is %q", r.Header.Get("Idempotency-Key"))
		}
		server.Listener.Close()
		panic(http.ErrAbortHandler)
	}))
	defer server.Close()
	c := newClient(t, nil, client.Config{Endpoints: []string{server.URL}, RetryFor: time.Millisecond, HTTP: custom})
	if _, err := c.Next(t.Context(), lease.NextRequest{Name: "s", Count: 1}); err != nil {
		t.Fatal(err)
	}
	_, err := c.Next(t.Context(), lease.NextRequest{Name: "s", Count: 1, Key: lease.Key{Text: "k"}})
	if !errors.Is(err, lease.ErrOutcomeUnknown) {
		t.Errorf("err = %v, want outcome-unknown", err)
	}
}

func TestPastedConfigurationIsAccepted(t *testing.T) {
	for endpoint, want := range map[string]string{
		" http://n1:8400\r\n":        "http://n1:8400",
		"\uFEFFHTTP://n1/":           "http://n1",
		"https://gateway/highwater/": "https://gateway/highwater",
		"http://[::1]:8400/a%2Fb":    "http://[::1]:8400/a%2Fb",
	} {
		s := new(script).then(func(r *http.Request) (*http.Response, error) {
			if r.URL.String() != want+"/v1/leases/a/b" || r.Header.Get("Authorization") != "Bearer secret" {
				t.Errorf("%q: sent %v with %v", endpoint, r.URL, r.Header)
			}
			return renewed(r)
		})
		c := newClient(t, s, client.Config{Endpoints: []string{" ", endpoint}, APIKey: "\uFEFF secret\r\n"})
		check(t, calls["get"](t.Context(), c))
	}
}

func TestConfigurationErrorsHideSecrets(t *testing.T) {
	for _, config := range []client.Config{
		{Endpoints: []string{"http://n1"}, APIKey: "secret\nsecret"},
		{Endpoints: []string{"http://user:secret@n1"}},
	} {
		_, err := client.New(config)
		if !errors.Is(err, lease.ErrBadRequest) || strings.Contains(err.Error(), "secret") {
			t.Errorf("err = %v", err)
		}
	}
}

func TestFailedHandshakeIsNotApplied(t *testing.T) {
	plain := httptest.NewServer(http.NotFoundHandler())
	defer plain.Close()
	secure := httptest.NewUnstartedServer(http.NotFoundHandler())
	secure.Config.ErrorLog = log.New(io.Discard, "", 0)
	secure.StartTLS()
	defer secure.Close()
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	defer silent.Close()
	for name, l := range map[string]net.Listener{
		"plain": plain.Listener, "untrusted": secure.Listener, "silent": silent,
	} {
		c := newClient(t, nil, client.Config{
			Endpoints: []string{"https://" + l.Addr().String()}, OneAttempt: true,
			AttemptTimeout: 200 * time.Millisecond,
		})
		if err := calls["acquire"](t.Context(), c); !errors.Is(err, lease.ErrNoLeader) {
			t.Errorf("%s: err = %v, want no-leader", name, err)
		}
	}
}

func TestEndedContextSendsNothing(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	s := new(script).then(granted)
	_, err := newClient(t, s, client.Config{}).Acquire(ctx, waitFor(time.Hour))
	if !errors.Is(err, context.Canceled) || errors.Is(err, lease.ErrOutcomeUnknown) || len(s.sent) != 0 {
		t.Errorf("%v after %v", err, s.sent)
	}
}

var check = testkit.Must
