package httpapi

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json/v2"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/lease"
)

var granted = time.Date(2026, 12, 1, 2, 4, 5, 60_000_000, time.UTC)

// fake is an authority that records its calls. It grants everything, unless err is set.
type fake struct {
	mu     sync.Mutex
	asked  []any
	err    error
	leader string
	notYet error
	more   bool
	panics any
	empty  bool
	broken error
	owner  string        // the API key that owns everything
	waits  chan struct{} // signals each waiting acquire, which lasts until its client leaves
	// replayed marks all results as replayed.
	replayed bool

	events []lease.Event
	end    lease.EventID
	oldest uint64
	news   chan struct{}
	polled chan struct{} // if not nil, signals a call of Events
	polls  int           // calls of Events
}

func (f *fake) ask(request any) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.asked = append(f.asked, request)
	if f.panics != nil {
		panic(f.panics)
	}
	return f.err
}

// calls returns the requests since the last call.
func (f *fake) calls() []any {
	f.mu.Lock()
	defer f.mu.Unlock()
	asked := f.asked
	f.asked = nil
	return asked
}

func (f *fake) set(change func(f *fake)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change(f)
}

type read struct {
	what  any
	stale bool
}

const age = 1500 * time.Microsecond

func (f *fake) Acquire(ctx context.Context, r lease.AcquireRequest) (lease.Lease, error) {
	err := f.ask(r)
	if r.Wait > 0 && f.waits != nil {
		f.waits <- struct{}{}
		<-ctx.Done()
		return lease.Lease{}, ctx.Err()
	}
	return lease.Lease{
		Resource: grantedResource(r), With: r.With, Holder: r.Holder, Token: 42, TTL: r.TTL, Remaining: r.TTL, Metadata: r.Metadata, GrantedAt: granted,
		Session: r.Session, LockDelay: r.LockDelay, Replayed: f.replayed,
	}, err
}

// grantedResource picks the last slot of a pool.
func grantedResource(r lease.AcquireRequest) string {
	if r.Limit > 0 {
		return lease.SlotName(r.Resource, r.Limit-1)
	}
	return r.Resource
}

// onSession puts a lease on a session of the owner's, if there is one.
func (f *fake) onSession(l lease.Lease) lease.Lease {
	if f.owner != "" {
		l.Owner, l.Session = f.owner, sessionID
	}
	return l
}

func (f *fake) Revoke(ctx context.Context, r lease.RevokeRequest) (lease.Token, bool, error) {
	return 42, f.replayed, f.ask(r)
}

func (f *fake) Batch(ctx context.Context, r lease.BatchRequest) ([]lease.OperationResult, error) {
	var all []lease.OperationResult
	for _, o := range r.Operations {
		switch {
		case o.Acquire != nil:
			all = append(all, lease.OperationResult{Lease: lease.Lease{Resource: grantedResource(*o.Acquire), Holder: o.Acquire.Holder, TTL: o.Acquire.TTL, Token: 42, GrantedAt: granted}})
		case o.Renew != nil:
			all = append(all, lease.OperationResult{Lease: lease.Lease{Resource: o.Renew.Resource, Token: o.Renew.Token, GrantedAt: granted}})
		case o.Release != nil && o.Release.Token != 42:
			all = append(all, lease.OperationResult{Err: &lease.Error{Code: lease.CodeTokenUnknown}})
		case o.Release != nil:
			all = append(all, lease.OperationResult{})
		default:
			all = append(all, lease.OperationResult{Range: lease.Range{Name: o.Next.Name, First: 1, Last: lease.Token(o.Next.Count)}})
		}
	}
	for i := range all {
		all[i].Replayed = f.replayed
	}
	return all, f.ask(r)
}

func (f *fake) CreateSession(ctx context.Context, r lease.CreateSessionRequest) (lease.Session, error) {
	return lease.Session{ID: sessionID, Holder: r.Holder, TTL: r.TTL, Remaining: r.TTL, Leases: []lease.SessionLease{{Resource: "a", Token: 42}}}, f.ask(r)
}

func (f *fake) RenewSession(ctx context.Context, r lease.RenewSessionRequest) (lease.Session, error) {
	err := f.ask(r)
	f.mu.Lock()
	defer f.mu.Unlock()
	return lease.Session{ID: r.Session, Owner: f.owner}, err
}

func (f *fake) EndSession(ctx context.Context, r lease.EndSessionRequest) (bool, error) {
	return f.replayed, f.ask(r)
}

func (f *fake) DeleteSequence(ctx context.Context, r lease.DeleteSequenceRequest) (bool, error) {
	return f.replayed, f.ask(r)
}

func (f *fake) StartSequence(ctx context.Context, r lease.StartRequest) (lease.Sequence, bool, error) {
	return lease.Sequence{Name: r.Name, Replayed: f.replayed}, r.Name != "frozen", f.ask(r)
}

func (f *fake) GetFloor(ctx context.Context) (lease.Floor, error) {
	return lease.Floor{Floor: 7, LastToken: 42}, f.ask("floor")
}

func (f *fake) RaiseFloor(ctx context.Context, r lease.FloorRequest) (lease.Floor, error) {
	return lease.Floor{Floor: r.AtLeast, LastToken: r.AtLeast}, f.ask(r)
}

func (f *fake) GetRecovery(ctx context.Context) (lease.Recovery, error) {
	return lease.Recovery{LastToken: 42, MaxFloor: 99, Leases: 2}, f.ask("recovery")
}

func (f *fake) FinishRecovery(ctx context.Context, r lease.FloorRequest) (lease.Floor, error) {
	return f.RaiseFloor(ctx, r)
}

func (f *fake) FinishRecoveryWithStarts(ctx context.Context, r lease.FinishRequest) (lease.Floor, error) {
	return lease.Floor{Floor: r.AtLeast, LastToken: r.AtLeast}, f.ask(r)
}

func (f *fake) AddNode(ctx context.Context, n wire.AddNode) (string, error) { return "c", f.ask(n) }
func (f *fake) RemoveNode(ctx context.Context, id string) error             { return f.ask("remove " + id) }
func (f *fake) MoveLeader(ctx context.Context, to string) error             { return f.ask("lead " + to) }

func (f *fake) NoteRefusedStart(string) {}
func (f *fake) CheckResume() error      { return nil }

func (f *fake) GetPause() lease.Pause {
	_ = f.ask("pause")
	return lease.Pause{RefusedStarts: []string{"s"}}
}

func (f *fake) Resume() bool { return f.ask("resume") == nil }

func (f *fake) Backup(ctx context.Context, w io.Writer, stale bool) error {
	if err := f.ask(fmt.Sprint("backup ", stale)); err != nil {
		return err
	}
	_, err := io.WriteString(w, "all of it")
	return cmp.Or(f.broken, err)
}

func (f *fake) Restore(ctx context.Context, file io.Reader, r lease.RestoreRequest) (lease.Restored, error) {
	if _, err := io.Copy(io.Discard, file); err != nil {
		return lease.Restored{}, err
	}
	return lease.Restored{Floor: lease.Floor{Floor: 7, LastToken: 7}, Ended: 3, Frozen: []string{"s"}}, f.ask(r)
}

func (f *fake) GetQueue(ctx context.Context, resource string, stale bool) ([]lease.Waiter, time.Duration, error) {
	if err := f.ask(read{resource, stale}); err != nil || f.empty {
		return nil, age, err
	}
	if resource == "pool" {
		return []lease.Waiter{{Holder: "direct", Node: "n1"}, {Holder: "pooled", Node: "n1", Limit: 5}}, age, nil
	}
	return []lease.Waiter{{Holder: "w", Node: "n3", Waited: 1500 * time.Millisecond, Session: sessionID, Owner: f.owner}}, age, nil
}

func (f *fake) GetSession(ctx context.Context, id lease.SessionID, stale bool) (lease.Session, time.Duration, error) {
	return lease.Session{ID: id, Owner: f.owner}, age, f.ask(read{id, stale})
}

func (f *fake) ListSessions(ctx context.Context, p lease.Page, _ lease.Caller, stale bool) ([]lease.Session, bool, time.Duration, error) {
	if err := f.ask(read{p, stale}); err != nil || f.empty {
		return nil, false, age, err
	}
	return []lease.Session{{ID: sessionID}}, f.more, age, nil
}

func (f *fake) Position() (lease.EventID, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.end, f.err
}

// Events returns the fake's events after a position.
func (f *fake) Events(after lease.EventID, prefix string, types []lease.EventType, limit int) ([]lease.Event, lease.EventID, <-chan struct{}, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.polls++
	select {
	case f.polled <- struct{}{}:
	default:
	}
	if after.Index < f.oldest {
		return nil, after, nil, &lease.Error{Code: lease.CodeEventsGone, Oldest: lease.EventID{Index: f.oldest}}
	}
	if f.news == nil {
		f.news = make(chan struct{})
	}
	var found []lease.Event
	for _, e := range f.events {
		if e.ID.Index > after.Index && strings.HasPrefix(e.Resource, prefix) && (len(types) == 0 || slices.Contains(types, e.Type)) {
			found = append(found, e)
		}
	}
	return found, lease.EventID{Index: max(after.Index, f.end.Index)}, f.news, nil
}

// addEvents adds events and wakes the streams.
func (f *fake) addEvents(events ...lease.Event) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.events = append(f.events, events...)
	f.end = events[len(events)-1].ID
	if f.news != nil {
		close(f.news)
		f.news = nil
	}
}

func (f *fake) Renew(ctx context.Context, r lease.RenewRequest) (lease.Lease, error) {
	err := f.ask(r)
	return f.onSession(lease.Lease{Resource: r.Resource, Holder: "h", Token: r.Token, TTL: r.TTL, Remaining: r.TTL, GrantedAt: granted}), err
}

func (f *fake) Release(ctx context.Context, r lease.ReleaseRequest) error { return f.ask(r) }

func (f *fake) Next(ctx context.Context, r lease.NextRequest) (lease.Range, error) {
	return lease.Range{Name: r.Name, First: 1, Last: lease.Token(r.Count)}, f.ask(r)
}

func (f *fake) GetLease(ctx context.Context, resource string, stale bool) (lease.Lease, time.Duration, error) {
	err := f.ask(read{resource, stale})
	return f.onSession(lease.Lease{Resource: resource, Holder: "h", Token: 42, TTL: time.Minute, Remaining: time.Second, GrantedAt: granted}), age, err
}

func (f *fake) ListLeases(ctx context.Context, p lease.Page, stale bool) ([]lease.Lease, bool, time.Duration, error) {
	if err := f.ask(read{p, stale}); err != nil || f.empty {
		return nil, false, age, err
	}
	return []lease.Lease{f.onSession(lease.Lease{Resource: "a", Holder: "h", Token: 42, GrantedAt: granted}), {Resource: "b", Holder: "h", Token: 43, GrantedAt: granted}}, f.more, age, nil
}

func (f *fake) GetToken(ctx context.Context, t lease.Token, stale bool) (lease.TokenInfo, time.Duration, error) {
	err := f.ask(read{t, stale})
	if t != 7 {
		return lease.TokenInfo{Token: t, State: lease.StateForgotten}, age, err
	}
	return lease.TokenInfo{
		Token: t, State: lease.StateRevoked, Resources: []string{"a", "b"}, Holder: "h", GrantedAt: granted, EndedAt: granted.Add(time.Second),
		SupersededBy: 8, By: "ops", Note: "stuck",
	}, age, err
}

func (f *fake) GetSequence(ctx context.Context, name string, stale bool) (lease.Sequence, time.Duration, error) {
	return lease.Sequence{Name: name, Last: 7, Issued: true}, age, f.ask(read{name, stale})
}

func (f *fake) ListSequences(ctx context.Context, p lease.Page, stale bool) ([]lease.Sequence, bool, time.Duration, error) {
	if err := f.ask(read{p, stale}); err != nil || f.empty {
		return nil, false, age, err
	}
	return []lease.Sequence{{Name: "s"}}, f.more, age, nil
}

func (f *fake) Names() (node, leader string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return "n1", f.leader
}

func (f *fake) Ready() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.notYet
}

func cluster() wire.Cluster { return wire.Cluster{ClusterID: "c", Node: "n1", FeatureLevel: 1} }

// serve starts a server on a socket.
func serve(t testing.TB, change ...func(*Config)) (*fake, string) {
	t.Helper()
	f := &fake{leader: "n2"}
	c := Config{Authority: f, Cluster: cluster}
	for _, ch := range change {
		ch(&c)
	}
	return f, listen(t, NewServer(c))
}

// listen serves on a socket, until the test ends.
func listen(t testing.TB, s *Server) (addr string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- s.Serve(l) }()
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		if err := s.Shutdown(ctx); err != nil {
			t.Errorf("shutdown: %v", err)
		}
		if err := <-done; err != http.ErrServerClosed {
			t.Errorf("serve: %v", err)
		}
	})
	return l.Addr().String()
}

// response is a response with its body.
type response struct {
	*http.Response
	body []byte
}

// send writes a request byte for byte, so that no client library can normalize it, and checks the response.
func send(t testing.TB, addr, method, target, body string, headers ...string) response {
	t.Helper()
	raw := method + " " + target + " HTTP/1.1\r\n"
	if !strings.HasPrefix(strings.Join(headers, "\n"), "Host:") {
		raw += "Host: " + addr + "\r\n"
	}
	for _, h := range headers {
		raw += h + "\r\n"
	}
	if body != "" {
		raw += "Content-Length: " + strconv.Itoa(len(body)) + "\r\n"
	}
	a := exchange(t, addr, method, raw+"Connection: close\r\n\r\n"+body)
	recordExchange(t, method, target, body, a)
	return a
}

func exchange(t testing.TB, addr, method, raw string) response {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(20 * time.Second))
	go io.WriteString(conn, raw) // the response may arrive before all is sent
	resp, err := http.ReadResponse(bufio.NewReader(conn), &http.Request{Method: method})
	if err != nil {
		t.Fatalf("%.60q: %v", raw, err)
	}
	defer resp.Body.Close()
	got, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatalf("%.60q: %v", raw, err)
	}
	a := response{resp, got}
	if err := a.check(method); err != nil {
		t.Errorf("%.80q: %v\n%d %v\n%s", raw, err, resp.StatusCode, resp.Header, got)
	}
	if method != "HEAD" && strings.HasSuffix(resp.Header.Get("Content-Type"), "json") {
		var ok bool
		if a.body, ok = bytes.CutSuffix(got, []byte("\n")); !ok {
			t.Errorf("%.80q: the response has no trailing newline", raw)
		}
	}
	return a
}

// check verifies the rules that apply to every response.
func (a response) check(method string) error {
	if a.Header.Get("Highwater-Node") != "n1" {
		return fmt.Errorf("Highwater-Node is missing")
	}
	length, err := strconv.Atoi(a.Header.Get("Content-Length"))
	if err != nil || length == 0 || (method != "HEAD" && length != len(a.body)) || (method == "HEAD" && len(a.body) != 0) {
		return fmt.Errorf("Content-Length is %q with a body of %d bytes", a.Header.Get("Content-Length"), len(a.body))
	}
	if a.Header.Get("Cache-Control") != "no-store" || a.Header.Get("Location") != "" {
		return fmt.Errorf("it may be cached, or sends on")
	}
	contentType := a.Header.Get("Content-Type")
	if a.StatusCode < 300 {
		if !slices.Contains([]string{"application/json", "application/yaml", "text/html; charset=utf-8", "text/css; charset=utf-8", "text/javascript; charset=utf-8"}, contentType) {
			return fmt.Errorf("Content-Type is %q", contentType)
		}
		return nil
	}
	if contentType != "application/problem+json" {
		return fmt.Errorf("Content-Type is %q", contentType)
	}
	held := a.StatusCode == 409 && strings.Contains(string(a.body), "lease-held")
	if method != "HEAD" && (held || a.StatusCode == 429 || a.StatusCode == 503) != (a.Header.Get("Retry-After") != "") {
		return fmt.Errorf("Retry-After is %q", a.Header.Get("Retry-After"))
	}
	if method == "HEAD" {
		return nil
	}
	var members map[string]any
	if err := json.Unmarshal(a.body, &members); err != nil {
		return err
	}
	if _, there := members["token"]; there {
		return fmt.Errorf("a refusal has a member token")
	}
	if members["status"] != float64(a.StatusCode) || members["title"] == "" || !strings.HasPrefix(members["type"].(string), "urn:highwater:problem:") {
		return fmt.Errorf("type, title and status are not those of a problem")
	}
	if applied := members["applied"]; (a.StatusCode >= 500) != (applied == "no" || applied == "unknown") {
		return fmt.Errorf("applied is %v", applied)
	}
	return nil
}

// problem decodes the response as a problem, with its type shortened to the code.
func (a response) problem(t testing.TB) wire.Problem {
	t.Helper()
	var p wire.Problem
	if err := json.Unmarshal(a.body, &p); err != nil {
		t.Fatalf("%s: %v", a.body, err)
	}
	p.Type = strings.TrimPrefix(p.Type, "urn:highwater:problem:")
	return p
}
