package httpapi

import (
	"bufio"
	"encoding/json/v2"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/httpapi/auth"
	"github.com/highwater/highwater/lease"
)

// keyring is an auth file in which each key is named after its permissions.
type keyring struct {
	path string
	sent map[string]string // Authorization by name
}

func newKeyring(t testing.TB, names ...string) keyring {
	t.Helper()
	k := keyring{filepath.Join(t.TempDir(), "keys"), map[string]string{}}
	var lines []byte
	for _, name := range names {
		key, line, err := auth.New(name, strings.Split(name, " "))
		if err != nil {
			t.Fatal(err)
		}
		text, err := json.Marshal(line)
		if err != nil {
			t.Fatal(err)
		}
		lines = append(append(lines, text...), '\n')
		k.sent[name] = "Authorization: Bearer " + key
	}
	k.write(t, string(lines))
	return k
}

func (k keyring) write(t testing.TB, lines string) {
	t.Helper()
	if err := os.WriteFile(k.path, []byte(lines), 0o600); err != nil {
		t.Fatal(err)
	}
}

func (k keyring) open(t testing.TB) *auth.Keys {
	t.Helper()
	keys, err := auth.Open(k.path)
	if err != nil {
		t.Fatal(err)
	}
	return keys
}

func TestEachRouteRequiresExactlyItsPermission(t *testing.T) {
	reading := []string{"read:a", "lease:a", "sequence:a", "operate:a", "read:*", "lease:*", "sequence:*", "operate:*"}
	readingAll := []string{"read:*", "lease:*", "sequence:*", "operate:*"}
	holding := []string{"lease:a", "lease:*", "operate:a", "operate:*"}
	every := []string{"read:a", "read:*", "lease:a", "lease:*", "sequence:a", "sequence:*", "operate:a", "operate:*", "admin:*", "lease:b/"}
	ring := newKeyring(t, every...)
	f, addr := serve(t, func(c *Config) { c.Keys = ring.open(t) })
	for _, c := range []struct {
		method, target, body string
		allowed              []string
	}{
		{"POST", "/v1/leases/a", `{"holder":"h"}`, []string{"lease:a", "lease:*"}},
		{"POST", "/v1/leases", `{"resources":["a","b"],"holder":"h"}`, []string{"lease:*"}},
		{"POST", "/v1/leases", `{"resources":["b","a"],"holder":"h"}`, []string{"lease:*"}},
		{"PUT", "/v1/leases/a", `{"token":42}`, holding},
		{"DELETE", "/v1/leases/a?token=42", "", holding},
		{"DELETE", "/v1/leases/a?force=true", "", []string{"operate:a", "operate:*"}},
		{"GET", "/v1/leases/a", "", reading},
		{"GET", "/v1/leases/a?consistency=stale", "", reading},
		{"GET", "/v1/leases", "", readingAll},
		{"GET", "/v1/leases?prefix=a", "", readingAll},
		{"GET", "/v1/leases?prefix=b/c", "", append([]string{"lease:b/"}, readingAll...)},
		{"GET", "/v1/queues/a", "", reading},
		{"GET", "/v1/tokens/7", "", reading}, // of a and b
		{"POST", "/v1/sequences/a", "", []string{"sequence:a", "sequence:*"}},
		{"PUT", "/v1/sequences/a", `{"start":1}`, []string{"sequence:a", "sequence:*", "admin:*"}},
		{"DELETE", "/v1/sequences/a", "", []string{"operate:a", "operate:*"}},
		{"GET", "/v1/sequences/a", "", append([]string{"admin:*"}, reading...)},
		{"GET", "/v1/sequences", "", append([]string{"admin:*"}, readingAll...)},
		{"POST", "/v1/sessions", `{"holder":"h"}`, []string{"lease:a", "lease:*", "lease:b/"}},
		{"GET", "/v1/events", "", readingAll},
		{"GET", "/v1/events?prefix=a", "", readingAll},
		{"GET", "/v1/events?prefix=b/", "", append([]string{"lease:b/"}, readingAll...)},
		{"GET", "/v1/cluster", "", every},
		{"GET", "/metrics", "", every},
		{"GET", "/v1/cluster/floor", "", every},
		{"POST", "/v1/cluster/floor", `{"at_least":99}`, []string{"admin:*"}},
		{"GET", "/v1/cluster/recovery", "", []string{"admin:*"}},
		{"POST", "/v1/cluster/recovery", `{"at_least":99}`, []string{"admin:*"}},
		{"POST", "/v1/cluster/nodes", `{"id":"n4","instance":"` + session + `","cluster_addr":"h:1"}`, []string{"admin:*"}},
		{"DELETE", "/v1/cluster/nodes/n4", "", []string{"admin:*"}},
		{"GET", "/v1/cluster/backup", "", []string{"admin:*"}},
		{"POST", "/v1/cluster/restore", "x", []string{"admin:*"}},
		{"GET", "/v1/node/pause", "", []string{"admin:*"}},
		{"DELETE", "/v1/node/pause", "", []string{"admin:*"}},
		{"POST", "/v1/cluster/leader", "", []string{"operate:*"}},
	} {
		methods := []string{c.method}
		if c.method == "GET" {
			methods = []string{"GET", "HEAD"}
		}
		for _, method := range methods {
			for _, key := range append([]string{""}, every...) {
				want := http.StatusForbidden
				switch {
				case key == "":
					want = http.StatusUnauthorized
				case slices.Contains(c.allowed, key):
					want = 0
				}
				got := status(t, addr, method, c.target, c.body, ring.sent[key])
				if got >= 300 || want != 0 {
					if got != want {
						t.Errorf("%s %s with %q: %d, want %d", method, c.target, key, got, want)
					}
				}
				if asked := f.calls(); want != 0 && len(asked) > 0 && !strings.Contains(c.target, "tokens") {
					t.Errorf("%s %s with %q was refused, and has reached the authority: %v", method, c.target, key, asked)
				}
			}
		}
	}
	for _, target := range []string{"/livez", "/readyz", "/openapi.yaml", "/", "/ui/console.js"} {
		if got := status(t, addr, "GET", target, "", ""); got != 200 {
			t.Errorf("%s without a key: %d", target, got)
		}
	}
}

// status sends a request, and returns without reading the response's body.
func status(t testing.TB, addr, method, target, body, authorization string) int {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, "http://"+addr+target, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	if _, value, ok := strings.Cut(authorization, ": "); ok {
		r.Header.Set("Authorization", value)
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if challenge := resp.Header.Get("WWW-Authenticate"); (resp.StatusCode == http.StatusUnauthorized) != (challenge == "Bearer") {
		t.Errorf("%s %s: %d with WWW-Authenticate %q", method, target, resp.StatusCode, challenge)
	}
	return resp.StatusCode
}

func TestInvalidAPIKeysAreRejected(t *testing.T) {
	ring := newKeyring(t, "read:*")
	f, addr := serve(t, func(c *Config) { c.Keys = ring.open(t) })
	good := ring.sent["read:*"]
	for _, headers := range [][]string{
		nil, {"Authorization:"}, {"Authorization: Bearer"}, {"Authorization: Bearer "}, {good + "x"}, {good[:len(good)-1]}, {good + " x"},
		{strings.Replace(good, "Bearer", "Basic", 1)}, {strings.Replace(good, "Bearer ", "", 1)}, {good, good},
		// Only the API key identifies a caller; headers cannot.
		{"X-Forwarded-User: read:*"}, {"Highwater-Caller: read:*"}, {"Highwater-Node: n2"}, {"Forwarded: for=127.0.0.1"}, {"X-Forwarded-For: 127.0.0.1"},
	} {
		a := send(t, addr, "GET", "/v1/leases/a", "", headers...)
		if a.StatusCode != 401 || a.problem(t).Type != "unauthenticated" || len(f.calls()) != 0 {
			t.Errorf("%q: %d %s", headers, a.StatusCode, a.body)
		}
	}
	if a := send(t, addr, "GET", "/v1/leases/a", "", strings.Replace(good, "Bearer", "bearer", 1)); a.StatusCode != 200 {
		t.Errorf("the scheme of a header has no case: %d", a.StatusCode)
	}
}

// The authority learns who sent a request, and whether it may act on other keys' leases and sessions.
func TestCallerReachesTheAuthority(t *testing.T) {
	ring := newKeyring(t, "lease:a sequence:*", "lease:* operate:a/ operate:b", "operate:* lease:*")
	f, addr := serve(t, func(c *Config) { c.Keys = ring.open(t) })
	for name, want := range map[string]lease.Caller{
		"lease:a sequence:*":           {Name: "lease:a sequence:*"},
		"lease:* operate:a/ operate:b": {Name: "lease:* operate:a/ operate:b", OperateOn: []string{"a/", "b"}},
		"operate:* lease:*":            {Name: "operate:* lease:*", Operate: true},
	} {
		for _, r := range every {
			send(t, addr, r.method, r.target, r.body, ring.sent[name])
			for _, asked := range f.calls() {
				var got lease.Caller
				switch r := asked.(type) {
				case lease.AcquireRequest:
					got = r.Caller
				case lease.RenewRequest:
					got = r.Caller
				case lease.ReleaseRequest:
					got = r.Caller
				case lease.RevokeRequest:
					got = r.Caller
				case lease.NextRequest:
					got = r.Caller
				case lease.StartRequest:
					got = r.Caller
				case lease.CreateSessionRequest:
					got = r.Caller
				case lease.RenewSessionRequest:
					got = r.Caller
				case lease.EndSessionRequest:
					got = r.Caller
				case lease.BatchRequest:
					got = r.Caller
				default:
					continue
				}
				if got.Name != want.Name || got.Operate != want.Operate || !slices.Equal(got.OperateOn, want.OperateOn) {
					t.Errorf("%T with %q: %+v", asked, name, got)
				}
			}
		}
	}
}

func TestBatchAuthorizesEachOperation(t *testing.T) {
	ring := newKeyring(t, "lease:a/", "admin:*")
	f, addr := serve(t, func(c *Config) { c.Keys = ring.open(t) })
	const body = `{"operations":[{"op":"acquire","resource":"b/1","holder":"w"},{"op":"acquire","resource":"a/1","holder":"w"},` +
		`{"op":"renew","resource":"b/1","token":42},{"op":"release","resource":"b/1","token":42},{"op":"next","sequence":"a/1"},{"op":"release","resource":"a/1","token":7}]}`
	results := func(key string) (statuses []int) {
		var got struct {
			Results []struct {
				Status int `json:"status"`
			} `json:"results"`
		}
		if err := json.Unmarshal(send(t, addr, "POST", "/v1/batch", body, ring.sent[key], "Idempotency-Key: k").body, &got); err != nil {
			t.Fatal(err)
		}
		for _, r := range got.Results {
			statuses = append(statuses, r.Status)
		}
		return statuses
	}
	if got := results("lease:a/"); !slices.Equal(got, []int{403, 201, 403, 403, 403, 404}) {
		t.Errorf("statuses %v", got)
	}
	asked := f.calls()
	if len(asked) != 1 || len(asked[0].(lease.BatchRequest).Operations) != 2 {
		t.Fatalf("asked %+v", asked)
	}
	if got := results("admin:*"); !slices.Equal(got, []int{403, 403, 403, 403, 403, 403}) || len(f.calls()) != 0 {
		t.Errorf("statuses %v", got)
	}
	// The permitted part of a batch has a different idempotency hash than the full batch.
	ring = newKeyring(t, "lease:* sequence:*")
	whole, addr := serve(t, func(c *Config) { c.Keys = ring.open(t) })
	send(t, addr, "POST", "/v1/batch", body, ring.sent["lease:* sequence:*"], "Idempotency-Key: k")
	if part := asked[0].(lease.BatchRequest).Key; part.Text != "k" || part.Payload == key(t, whole).Payload {
		t.Errorf("a batch that was cut down has the key of the whole: %+v", part)
	}
}

func TestSessionIDIsHiddenFromOtherKeys(t *testing.T) {
	ring := newKeyring(t, "lease:* sequence:*", "read:* operate:a/", "read:* operate:*")
	f, addr := serve(t, func(c *Config) { c.Keys = ring.open(t) })
	f.set(func(f *fake) { f.owner = "lease:* sequence:*" })
	for name, shown := range map[string]bool{"lease:* sequence:*": true, "read:* operate:a/": false, "read:* operate:*": true} {
		for _, target := range []string{"/v1/leases/a", "/v1/leases", "/v1/queues/a", "/v1/sessions/" + session} {
			a := send(t, addr, "GET", target, "", ring.sent[name])
			if got := strings.Contains(string(a.body), session); got != shown {
				t.Errorf("GET %s with %q: %d %s", target, name, a.StatusCode, a.body)
			}
		}
		if a := send(t, addr, "PUT", "/v1/leases/a/1", `{"token":1}`, ring.sent[name]); name != "" && strings.Contains(string(a.body), session) != shown {
			t.Errorf("PUT with %q: %s", name, a.body)
		}
	}
}

func TestTokenShowsOnlyReadableResources(t *testing.T) {
	ring := newKeyring(t, "read:b", "read:c", "read:*")
	_, addr := serve(t, func(c *Config) { c.Keys = ring.open(t) })
	for _, c := range []struct{ key, want string }{{"read:b", `"resources":["b"]`}, {"read:c", "forbidden"}, {"read:*", `"resources":["a","b"]`}} {
		if a := send(t, addr, "GET", "/v1/tokens/7", "", ring.sent[c.key]); !strings.Contains(string(a.body), c.want) {
			t.Errorf("%s sees %s", c.key, a.body)
		}
	}
}

func TestRevokingAKeyAbortsItsRestore(t *testing.T) {
	ring := newKeyring(t, "read:*", "admin:*")
	keys := ring.open(t)
	f, addr := serve(t, func(c *Config) { c.Keys = keys })
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(20 * time.Second))
	fmt.Fprintf(conn, "POST /v1/cluster/restore HTTP/1.1\r\nHost: %s\r\n%s\r\nExpect: 100-continue\r\nContent-Length: 4\r\n\r\n", addr, ring.sent["admin:*"])
	answers := bufio.NewReader(conn)
	if said, err := answers.ReadString('\n'); !strings.Contains(said, "100 Continue") {
		t.Fatal(said, err)
	}
	answers.ReadString('\n')
	all, err := os.ReadFile(ring.path)
	if err != nil {
		t.Fatal(err)
	}
	ring.write(t, strings.Split(string(all), "\n")[0])
	if changed, err := keys.Reload(); !changed || err != nil {
		t.Fatal(changed, err)
	}
	io.WriteString(conn, "file")
	resp, err := http.ReadResponse(answers, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != 401 || len(f.calls()) > 0 {
		t.Errorf("%s, and it was restored: %v", resp.Status, f.calls())
	}
}

// Revoking a key or changing its permissions ends its requests in progress, and does not affect other keys.
func TestRevokingAKeyEndsItsRequests(t *testing.T) {
	ring := newKeyring(t, "read:*", "lease:*")
	keys := ring.open(t)
	f, addr := serve(t, func(c *Config) { c.Keys = keys })
	f.set(func(f *fake) { f.waits = make(chan struct{}) })
	stream := subscribe(t, addr, "/v1/events", ring.sent["read:*"])
	other := subscribe(t, addr, "/v1/events", ring.sent["lease:*"])
	stream.block()
	other.block()
	waiting := make(chan response, 1)
	go func() {
		waiting <- send(t, addr, "POST", "/v1/leases/a", `{"holder":"h","wait_ms":60000}`, ring.sent["lease:*"])
	}()
	<-f.waits

	all, err := os.ReadFile(ring.path)
	if err != nil {
		t.Fatal(err)
	}
	ring.write(t, strings.Replace(string(all), `["read:*"]`, `["read:a"]`, 1))
	if changed, err := keys.Reload(); !changed || err != nil {
		t.Fatal(changed, err)
	}
	if got := stream.block() + stream.block(); !strings.HasPrefix(got, "event: cut\n") || !strings.HasSuffix(got, "EOF") {
		t.Errorf("the stream says %q", got)
	}
	f.addEvents(event(4, lease.EventGranted, "a/1"))
	other.expect(text(event(4, lease.EventGranted, "a/1")))

	ring.write(t, strings.Split(string(all), "\n")[0])
	if changed, err := keys.Reload(); !changed || err != nil {
		t.Fatal(changed, err)
	}
	if got := other.block(); !strings.HasPrefix(got, "event: cut\n") {
		t.Errorf("the stream says %q", got)
	}
	select {
	case a := <-waiting:
		if a.StatusCode != 401 {
			t.Errorf("a wait whose key was taken back: %d %s", a.StatusCode, a.body)
		}
	case <-time.After(20 * time.Second):
		t.Error("the wait goes on without its key")
	}
}
