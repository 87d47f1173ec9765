package httpapi

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/lease"
)

const session = "0123456789abcdef0123456789abcdef"

var (
	sessionID, _ = lease.ParseSessionID("session", session)
	all          = lease.Caller{Operate: true}
)

func TestResponsesMatchTheirRoutes(t *testing.T) {
	f, addr := serve(t)
	firstPage := lease.Page{Limit: 100}
	for _, c := range []struct {
		method, target, body string
		status               int
		want                 string
		asked                any
	}{
		{"POST", "/v1/leases/invoices/B-1042", `{"holder":"w","ttl_ms":5000,"metadata":{ "a":1.0 }}`, 201,
			`{"resource":"invoices/B-1042","holder":"w","token":42,"ttl_ms":5000,"remaining_ms":5000,"metadata":{ "a":1.0 },"granted_at":"2026-12-01T02:04:05.060Z"}`,
			lease.AcquireRequest{With: []string{}, Caller: all, Resource: "invoices/B-1042", Holder: "w", TTL: 5 * time.Second, Metadata: []byte(`{ "a":1.0 }`)}},
		{"POST", "/v1/leases/a", `{"holder":"w","wait_ms":0,"lock_delay_ms":0}`, 201,
			`{"resource":"a","holder":"w","token":42,"ttl_ms":15000,"remaining_ms":15000,"granted_at":"2026-12-01T02:04:05.060Z"}`,
			lease.AcquireRequest{With: []string{}, Caller: all, Resource: "a", Holder: "w", TTL: 15 * time.Second}},
		{"PUT", "/v1/leases/a/b", `{"token":42,"ttl_ms":1000}`, 200,
			`{"resource":"a/b","holder":"h","token":42,"ttl_ms":1000,"remaining_ms":1000,"granted_at":"2026-12-01T02:04:05.060Z"}`,
			lease.RenewRequest{Caller: all, Resource: "a/b", Token: 42, TTL: time.Second}},
		{"PUT", "/v1/leases/a", `{"token":42}`, 200, "", lease.RenewRequest{Caller: all, Resource: "a", Token: 42}},
		{"DELETE", "/v1/leases/a?token=42", "", 200, `{"released":true}`, lease.ReleaseRequest{Caller: all, Resource: "a", Token: 42}},
		{"GET", "/v1/leases/a", "", 200,
			`{"resource":"a","holder":"h","token":42,"ttl_ms":60000,"remaining_ms":1000,"granted_at":"2026-12-01T02:04:05.060Z"}`, read{"a", false}},
		{"GET", "/v1/leases/a?", "", 200, "", read{"a", false}},
		{"GET", "/v1/leases/a?consistency=linearizable", "", 200, "", read{"a", false}},
		{"GET", "/v1/leases/a?consistency=stale", "", 200, "", read{"a", true}},
		{"GET", "/v1/leases", "", 200, "", read{firstPage, false}},
		{"GET", "/v1/leases?prefix=a%2Fb/&after=a/b/c&limit=1000&consistency=stale", "", 200, "", read{lease.Page{Prefix: "a/b/", After: "a/b/c", Limit: 1000}, true}},
		{"GET", "/v1/leases?prefix=&after=&limit=1", "", 200, "", read{lease.Page{Limit: 1}, false}},
		{"POST", "/v1/sequences/ids/orders", "", 200, `{"name":"ids/orders","first":1,"last":1}`, lease.NextRequest{Caller: all, Name: "ids/orders", Count: 1}},
		{"POST", "/v1/sequences/s", "{}", 200, `{"name":"s","first":1,"last":1}`, lease.NextRequest{Caller: all, Name: "s", Count: 1}},
		{"POST", "/v1/sequences/s", `{"count":100000}`, 200, `{"name":"s","first":1,"last":100000}`, lease.NextRequest{Caller: all, Name: "s", Count: 100_000}},
		{"GET", "/v1/sequences/s", "", 200, `{"name":"s","last":7,"frozen":false}`, read{"s", false}},
		{"GET", "/v1/sequences/s?consistency=stale", "", 200, "", read{"s", true}},
		{"GET", "/v1/sequences", "", 200, `{"sequences":[{"name":"s","last":null,"frozen":false}]}`, read{firstPage, false}},
		{"GET", "/v1/sequences?consistency=stale&limit=7", "", 200, "", read{lease.Page{Limit: 7}, true}},
		{"GET", "/v1/tokens/41", "", 200, `{"token":41,"state":"forgotten"}`, read{lease.Token(41), false}},
		{"GET", "/v1/tokens/7", "", 200,
			`{"token":7,"state":"revoked","resources":["a","b"],"holder":"h","granted_at":"2026-12-01T02:04:05.060Z","ended_at":"2026-12-01T02:04:06.060Z","superseded_by":8,"revoked_by":"ops","note":"stuck"}`,
			read{lease.Token(7), false}},
		{"GET", "/v1/tokens/999999999999999?consistency=stale", "", 200, "", read{lease.MaxToken, true}},
		{"POST", "/v1/leases", `{"resources":["a","b"],"holder":"w","wait_ms":5000,"lock_delay_ms":7,"session":"` + session + `"}`, 201,
			`{"token":42,"leases":[{"resource":"a","holder":"w","token":42,"ttl_ms":0,"remaining_ms":0,"session":"` + session + `","lock_delay_ms":7,"granted_at":"2026-12-01T02:04:05.060Z"},` +
				`{"resource":"b","holder":"w","token":42,"ttl_ms":0,"remaining_ms":0,"session":"` + session + `","lock_delay_ms":7,"granted_at":"2026-12-01T02:04:05.060Z"}]}`,
			lease.AcquireRequest{Resource: "a", With: []string{"b"}, Holder: "w", Wait: 5 * time.Second, LockDelay: 7 * time.Millisecond, Session: sessionID, Caller: all}},
		{"DELETE", "/v1/leases/a?force=true&token=42&reason=stuck", "", 200,
			`{"revoked_token":42,"note":"the resource still accepts token 42 until it sees a larger one; to fence the holder now: highwater fence raise TARGET --resource 'a' --to 43"}`,
			lease.RevokeRequest{Resource: "a", Token: 42, Reason: "stuck", Caller: all}},
		{"DELETE", "/v1/leases/a?force=true", "", 200, "", lease.RevokeRequest{Resource: "a", Caller: all}},
		{"DELETE", "/v1/leases/a?force=false&token=42", "", 200, `{"released":true}`, lease.ReleaseRequest{Resource: "a", Token: 42, Caller: all}},
		{"GET", "/v1/queues/a/b", "", 200, `{"waiters":[{"holder":"w","node":"n3","waited_ms":1500,"session":"` + session + `"}]}`, read{"a/b", false}},
		{"PUT", "/v1/sequences/s", `{"start":7}`, 201, `{"name":"s","last":null,"frozen":false}`, lease.StartRequest{Name: "s", Start: 7, Caller: all}},
		{"DELETE", "/v1/sequences/s", "", 200, `{"deleted":true}`, lease.DeleteSequenceRequest{Name: "s", Caller: all}},
		{"PUT", "/v1/sequences/frozen", `{"start":7}`, 200, "", lease.StartRequest{Name: "frozen", Start: 7, Caller: all}},
		{"POST", "/v1/sessions", `{"holder":"w","ttl_ms":5000}`, 201,
			`{"session":"` + session + `","holder":"w","ttl_ms":5000,"remaining_ms":5000,"leases":[{"resource":"a","token":42}]}`,
			lease.CreateSessionRequest{Holder: "w", TTL: 5 * time.Second, Caller: all}},
		{"PUT", "/v1/sessions/" + session, "", 200, "", lease.RenewSessionRequest{Session: sessionID, Caller: all}},
		{"PUT", "/v1/sessions/" + session, `{"ttl_ms":1000}`, 200, "", lease.RenewSessionRequest{Session: sessionID, TTL: time.Second, Caller: all}},
		{"DELETE", "/v1/sessions/" + session, "", 200, `{"ended":true}`, lease.EndSessionRequest{Session: sessionID, Caller: all}},
		{"GET", "/v1/sessions/" + session, "", 200, "", read{sessionID, false}},
		{"GET", "/v1/sessions/00000000000000000000000000000000", "", 410,
			`{"type":"urn:highwater:problem:session-lost","title":"The session has ended","status":410,"detail":"no session has this id","reason":"forgotten"}`, nil},
		{"GET", "/v1/sessions?consistency=stale", "", 200, "", read{firstPage, true}},
		{"POST", "/v1/batch", `{"operations":[{"op":"acquire","resource":"a","holder":"w"},{"op":"renew","resource":"a","token":42},{"op":"release","resource":"a","token":42},{"op":"next","sequence":"s"},{"op":"release","resource":"b","token":7}]}`, 200,
			`{"results":[{"resource":"a","holder":"w","token":42,"ttl_ms":15000,"remaining_ms":0,"granted_at":"2026-12-01T02:04:05.060Z","status":201},` +
				`{"resource":"a","holder":"","token":42,"ttl_ms":0,"remaining_ms":0,"granted_at":"2026-12-01T02:04:05.060Z","status":200},{"released":true,"status":200},` +
				`{"name":"s","first":1,"last":1,"status":200},{"type":"urn:highwater:problem:token-unknown","title":"Unknown token","status":404}]}`,
			lease.BatchRequest{Caller: all, Operations: []lease.Operation{
				{Acquire: &lease.AcquireRequest{Resource: "a", With: []string{}, Holder: "w", TTL: 15 * time.Second}}, {Renew: &lease.RenewRequest{Resource: "a", Token: 42}},
				{Release: &lease.ReleaseRequest{Resource: "a", Token: 42}}, {Next: &lease.NextRequest{Name: "s", Count: 1}}, {Release: &lease.ReleaseRequest{Resource: "b", Token: 7}},
			}}},
		{"GET", "/v1/cluster/floor", "", 200, `{"floor":7,"last_token":42}`, "floor"},
		{"POST", "/v1/cluster/floor", `{"at_least":99}`, 200, `{"floor":99,"last_token":99}`, lease.FloorRequest{AtLeast: 99}},
		{"POST", "/v1/cluster/floor", `{"at_least":99,"force":true}`, 200, "", lease.FloorRequest{AtLeast: 99, Force: true}},
		{"POST", "/v1/cluster/nodes", `{"id":"n4","instance":"` + session + `","cluster_addr":"h:1","http_addr":"h:2"}`, 200, `{"cluster_id":"c","id":"n4"}`,
			wire.AddNode{ID: "n4", Instance: session, ClusterAddr: "h:1", HTTPAddr: "h:2"}},
		{"DELETE", "/v1/cluster/nodes/n4", "", 200, `{"removed":true}`, "remove n4"},
		{"POST", "/v1/cluster/leader", `{"node":"n3"}`, 200, `{"leader":"n3"}`, "lead n3"},
		{"GET", "/v1/cluster/recovery", "", 200, `{"last_token":42,"max_floor":99,"leases":2,"finished":false}`, "recovery"},
		{"POST", "/v1/cluster/recovery", `{"at_least":99,"starts":{"a":7,"b":8}}`, 200, `{"floor":99,"last_token":99}`,
			lease.FinishRequest{AtLeast: 99, Starts: map[string]lease.Token{"a": 7, "b": 8}}},
		{"POST", "/v1/cluster/recovery", `{"at_least":99}`, 200, `{"floor":99,"last_token":99}`, lease.FloorRequest{AtLeast: 99}},
		{"GET", "/v1/node/pause", "", 200, `{"refused_starts":["s"],"unknown_sequences":[],"listening_ms":0}`, "pause"},
		{"DELETE", "/v1/node/pause", "", 200, `{"node":"n1","was_paused":true}`, "resume"},
		{"POST", "/v1/cluster/leader", "", 200, `{"leader":"n2"}`, "lead "},
		{"POST", "/v1/cluster/restore", "x", 200, `{"floor":7,"last_token":7,"leases_ended":3,"frozen":["s"]}`, lease.RestoreRequest{}},
		{"POST", "/v1/cluster/restore?token_floor=auto&other_cluster=false", "x", 200, "", lease.RestoreRequest{}},
		{"POST", "/v1/cluster/restore?token_floor=99&other_cluster=true&force", strings.Repeat("x", 2<<20), 200, "", lease.RestoreRequest{AtLeast: 99, OtherCluster: true, Force: true}},
		{"GET", "/v1/cluster", "", 200,
			`{"cluster_id":"c","node":"n1","term":0,"commit_index":0,"last_token":0,"floor":0,"feature_level":1,"nodes":[],"keys_digest":"none"}`, nil},
		{"GET", "/livez", "", 200, `{"live":true}`, nil},
		{"GET", "/readyz", "", 200, `{"ready":true}`, nil},
	} {
		a := send(t, addr, c.method, c.target, c.body)
		asked := f.calls()
		if a.StatusCode != c.status || (c.want != "" && string(a.body) != c.want) {
			t.Errorf("%s %s: %d %s\nwant %d %s", c.method, c.target, a.StatusCode, a.body, c.status, c.want)
		}
		if (c.asked == nil && len(asked) != 0) || (c.asked != nil && (len(asked) != 1 || !reflect.DeepEqual(asked[0], c.asked))) {
			t.Errorf("%s %s: asked %#v, want %#v", c.method, c.target, asked, c.asked)
		}
		age := ""
		if strings.Contains(c.target, "stale") || c.target == "/v1/cluster" {
			age = "2" // of 1.5 ms, rounded up
		}
		if got := a.Header.Get("Highwater-Age-Ms"); got != age {
			t.Errorf("%s %s: Highwater-Age-Ms is %q, want %q", c.method, c.target, got, age)
		}
		if c.method == "GET" {
			head := send(t, addr, "HEAD", c.target, "")
			f.calls()
			if head.StatusCode != c.status || head.Header.Get("Content-Length") != fmt.Sprint(a.ContentLength) {
				t.Errorf("HEAD %s: %d with %v", c.target, head.StatusCode, head.Header)
			}
		}
	}
}

func TestListsNameTheNextPage(t *testing.T) {
	f, addr := serve(t)
	if a := send(t, addr, "GET", "/v1/leases", ""); strings.Contains(string(a.body), "next") || !strings.Contains(string(a.body), `{"resource":"b"`) {
		t.Errorf("the last page is %s", a.body)
	}
	f.set(func(f *fake) { f.more = true })
	if a := send(t, addr, "GET", "/v1/leases", ""); !strings.HasSuffix(string(a.body), `],"next":"b"}`) {
		t.Errorf("a page before others is %s", a.body)
	}
	if a := send(t, addr, "GET", "/v1/sequences", ""); !strings.HasSuffix(string(a.body), `],"next":"s"}`) {
		t.Errorf("a page before others is %s", a.body)
	}
	f.set(func(f *fake) { f.empty = true })
	for target, want := range map[string]string{
		"/v1/leases": `{"leases":[]}`, "/v1/sequences": `{"sequences":[]}`, "/v1/sessions": `{"sessions":[]}`, "/v1/queues/a": `{"waiters":[]}`,
	} {
		if a := send(t, addr, "GET", target, ""); string(a.body) != want {
			t.Errorf("%s without any is %s", target, a.body)
		}
	}
}

// An invalid request gets an error that names the field, and never reaches the authority.
func TestInvalidRequestsNameTheField(t *testing.T) {
	f, addr := serve(t)
	const acquire = `{"holder":"h"}`
	for _, c := range []struct {
		method, target, body string
		headers              []string
		status               int
		code, field          string
	}{
		// Bodies; the table of package wire has more.
		{"POST", "/v1/leases/a", `{"holder":"h","ttl_ms":0}`, nil, 400, "bad-request", "ttl_ms"},
		{"POST", "/v1/leases/a", `{"holder":"h","ttl_ms":1.5}`, nil, 400, "bad-request", "ttl_ms"},
		{"POST", "/v1/leases/a", `{"holder":"h","ttl_ms":9223372036854775808}`, nil, 400, "bad-request", "ttl_ms"},
		{"POST", "/v1/leases/a", `{"holder":"h","ttl_ms":"5000"}`, nil, 400, "bad-request", "ttl_ms"},
		{"POST", "/v1/leases/a", `{"Holder":"h"}`, nil, 400, "bad-request", "Holder"},
		{"POST", "/v1/leases/a", `{"holder":"h"} {}`, nil, 400, "bad-request", ""},
		{"POST", "/v1/leases/a", ``, nil, 400, "bad-request", ""},
		{"POST", "/v1/leases/a", `{"holder":"h","wait_ms":86400001}`, nil, 400, "bad-request", "wait_ms"},
		{"POST", "/v1/leases/a", `{"holder":"h","lock_delay_ms":60001}`, nil, 400, "bad-request", "lock_delay_ms"},
		{"POST", "/v1/leases", `{"holder":"h"}`, nil, 400, "bad-request", "resources"},
		{"POST", "/v1/leases", `{"holder":"h","resources":["a","a"]}`, nil, 400, "bad-request", "resources"},
		{"POST", "/v1/leases", `{"holder":"h","resources":["a//b"]}`, nil, 400, "bad-request", "resources"},
		{"POST", "/v1/batch", `{"operations":[]}`, nil, 400, "bad-request", "operations"},
		{"POST", "/v1/batch", `{"operations":[{"op":"next","sequence":""}]}`, nil, 400, "bad-request", "operations[0].sequence"},
		{"POST", "/v1/sessions", `{}`, nil, 400, "bad-request", "holder"},
		{"PUT", "/v1/sessions/" + session, `{"ttl_ms":1}`, nil, 400, "bad-request", "ttl_ms"},
		{"PUT", "/v1/sessions/x", ``, nil, 400, "bad-request", "session"},
		{"GET", "/v1/sessions/" + strings.ToUpper(session), ``, nil, 400, "bad-request", "session"},
		{"DELETE", "/v1/sessions/" + session + "?force=true", ``, nil, 400, "bad-request", "force"},
		{"PUT", "/v1/sequences/s", `{"start":0}`, nil, 400, "bad-request", "start"},
		{"POST", "/v1/cluster/floor", `{}`, nil, 400, "bad-request", "at_least"},
		{"POST", "/v1/cluster/floor", `{"at_least":0}`, nil, 400, "bad-request", "at_least"},
		{"POST", "/v1/cluster/floor", `{"at_least":1000000000000000}`, nil, 400, "bad-request", "at_least"},
		{"POST", "/v1/cluster/floor", `{"at_least":1,"force":1}`, nil, 400, "bad-request", "force"},
		{"POST", "/v1/cluster/floor", `{"at_least":1,"force":"true"}`, nil, 400, "bad-request", "force"},
		{"GET", "/v1/cluster/floor?consistency=stale", "", nil, 400, "bad-request", "consistency"},
		{"PUT", "/v1/sequences/s", `{}`, nil, 400, "bad-request", "start"},
		{"GET", "/v1/events?types=granted,nothing", ``, nil, 400, "bad-request", "types"},
		{"GET", "/v1/events?types=", ``, nil, 400, "bad-request", "types"},
		{"GET", "/v1/events?after=1", ``, nil, 400, "bad-request", "after"},
		{"GET", "/v1/events?prefix=%ff", ``, nil, 400, "bad-request", "prefix"},
		{"GET", "/v1/events", ``, []string{"Last-Event-ID: x"}, 400, "bad-request", "Last-Event-ID"},
		{"POST", "/v1/leases/a", `{"holder":"h","session":"x"}`, nil, 400, "bad-request", "session"},
		{"PUT", "/v1/leases/a", `{"token":0}`, nil, 400, "bad-request", "token"},
		{"PUT", "/v1/leases/a", `{"token":42,"ttl_ms":999}`, nil, 400, "bad-request", "ttl_ms"},
		{"PUT", "/v1/leases/a", `{"ttl_ms":1000}`, nil, 400, "bad-request", "token"},
		{"POST", "/v1/sequences/s", `{"count":0}`, nil, 400, "bad-request", "count"},
		{"POST", "/v1/sequences/s", `{"count":-1}`, nil, 400, "bad-request", "count"},
		{"POST", "/v1/sequences/s", `{"count":1.5}`, nil, 400, "bad-request", "count"},
		{"POST", "/v1/sequences/s", `{"count":1000000000}`, nil, 400, "bad-request", "count"},
		{"GET", "/v1/leases/a", "{}", nil, 400, "bad-request", ""},
		{"GET", "/v1/leases", "{}", nil, 400, "bad-request", ""},
		{"GET", "/v1/tokens/4", "{}", nil, 400, "bad-request", ""},
		{"GET", "/v1/cluster", "x", nil, 400, "bad-request", ""},
		{"GET", "/livez", "x", nil, 400, "bad-request", ""},
		{"DELETE", "/v1/leases/a?token=42", `{"token":42}`, nil, 400, "bad-request", ""},
		// Queries.
		{"DELETE", "/v1/leases/a", "", nil, 400, "bad-request", "token"},
		{"DELETE", "/v1/leases/a?token=", "", nil, 400, "bad-request", "token"},
		{"DELETE", "/v1/leases/a?token=0", "", nil, 400, "bad-request", "token"},
		{"DELETE", "/v1/leases/a?token=042", "", nil, 400, "bad-request", "token"},
		{"DELETE", "/v1/leases/a?token=4.2", "", nil, 400, "bad-request", "token"},
		{"DELETE", "/v1/leases/a?token=+42", "", nil, 400, "bad-request", "token"},
		{"DELETE", "/v1/leases/a?token=1000000000000000", "", nil, 400, "bad-request", "token"},
		{"DELETE", "/v1/leases/a?token=42&token=42", "", nil, 400, "bad-request", "token"},
		{"DELETE", "/v1/leases/a?token=42&tok%65n=43", "", nil, 400, "bad-request", "token"},
		{"DELETE", "/v1/leases/a?Token=42", "", nil, 400, "bad-request", "Token"},
		{"DELETE", "/v1/leases/a?token=42&x=1", "", nil, 400, "bad-request", "x"},
		{"DELETE", "/v1/leases/a?token=42&x", "", nil, 400, "bad-request", "x"},
		{"DELETE", "/v1/leases/a?token=42;x=1", "", nil, 400, "bad-request", ""},
		{"DELETE", "/v1/leases/a?token=%zz", "", nil, 400, "bad-request", ""},
		{"DELETE", "/v1/leases/a?force=yes", "", nil, 400, "bad-request", "force"},
		{"DELETE", "/v1/leases/a?force=&token=42", "", nil, 400, "bad-request", "force"},
		{"DELETE", "/v1/leases/a?force=true&token=0", "", nil, 400, "bad-request", "token"},
		{"DELETE", "/v1/leases/a?force=true&reason=%0A", "", nil, 400, "bad-request", "reason"},
		{"DELETE", "/v1/leases/a?token=42&reason=x", "", nil, 400, "bad-request", "reason"},
		{"POST", "/v1/leases/a?wait_ms=5", acquire, nil, 400, "bad-request", "wait_ms"},
		{"PUT", "/v1/leases/a?token=42", `{"token":42}`, nil, 400, "bad-request", "token"},
		{"POST", "/v1/sequences/s?count=5", "", nil, 400, "bad-request", "count"},
		{"GET", "/v1/leases/a?token=42", "", nil, 400, "bad-request", "token"},
		{"GET", "/v1/leases/a?consistency=eventual", "", nil, 400, "bad-request", "consistency"},
		{"GET", "/v1/leases/a?consistency=", "", nil, 400, "bad-request", "consistency"},
		{"GET", "/v1/leases/a?consistency=stale&consistency=stale", "", nil, 400, "bad-request", "consistency"},
		{"GET", "/v1/leases?limit=0", "", nil, 400, "bad-request", "limit"},
		{"GET", "/v1/leases?limit=1001", "", nil, 400, "bad-request", "limit"},
		{"GET", "/v1/leases?limit=-1", "", nil, 400, "bad-request", "limit"},
		{"GET", "/v1/leases?limit=01", "", nil, 400, "bad-request", "limit"},
		{"GET", "/v1/leases?limit=%2B1", "", nil, 400, "bad-request", "limit"},
		{"GET", "/v1/leases?limit=", "", nil, 400, "bad-request", "limit"},
		{"GET", "/v1/leases?limit=ten", "", nil, 400, "bad-request", "limit"},
		{"GET", "/v1/leases?limit=9223372036854775808", "", nil, 400, "bad-request", "limit"},
		{"GET", "/v1/leases?prefix=%ff", "", nil, 400, "bad-request", "prefix"},
		{"GET", "/v1/leases?after=%0A", "", nil, 400, "bad-request", "after"},
		{"GET", "/v1/leases?prefix=" + strings.Repeat("a", 513), "", nil, 400, "bad-request", "prefix"},
		{"GET", "/v1/sequences?limit=0", "", nil, 400, "bad-request", "limit"},
		{"GET", "/v1/sequences?x=%ff", "", nil, 400, "bad-request", "x"},
		{"GET", "/v1/sequences?%ff=1", "", nil, 400, "bad-request", "\ufffd"},
		{"GET", "/v1/cluster?consistency=stale", "", nil, 400, "bad-request", "consistency"},
		{"GET", "/readyz?x", "", nil, 400, "bad-request", "x"},
		{"GET", "/livez?x", "", nil, 400, "bad-request", "x"},
		{"GET", "/v1/tokens/42?x=1", "", nil, 400, "bad-request", "x"},
		// Tokens in paths.
		{"GET", "/v1/tokens/0", "", nil, 400, "bad-request", "token"},
		{"GET", "/v1/tokens/x", "", nil, 400, "bad-request", "token"},
		{"GET", "/v1/tokens/-1", "", nil, 400, "bad-request", "token"},
		{"GET", "/v1/tokens/1000000000000000", "", nil, 400, "bad-request", "token"},
		{"GET", "/v1/tokens/4%2F2", "", nil, 400, "bad-request", "token"},
		// Content types and encodings.
		{"POST", "/v1/leases/a", acquire, []string{"Content-Type: text/plain"}, 415, "unsupported-media-type", "Content-Type"},
		{"POST", "/v1/leases/a", acquire, []string{"Content-Type: multipart/form-data; boundary=x"}, 415, "unsupported-media-type", "Content-Type"},
		{"POST", "/v1/leases/a", acquire, []string{"Content-Type: application/json; charset=latin1"}, 415, "unsupported-media-type", "Content-Type"},
		{"PUT", "/v1/leases/a", `{"token":42}`, []string{"Content-Type: application/xml"}, 415, "unsupported-media-type", "Content-Type"},
		{"POST", "/v1/sequences/s", `{}`, []string{"Content-Type: ;"}, 415, "unsupported-media-type", "Content-Type"},
		{"POST", "/v1/leases/a", acquire, []string{"Content-Encoding: gzip"}, 415, "unsupported-media-type", "Content-Encoding"},
		// Idempotency keys.
		{"POST", "/v1/leases/a", acquire, []string{"Idempotency-Key: "}, 400, "bad-request", "Idempotency-Key"},
		{"POST", "/v1/sequences/s", "", []string{"Idempotency-Key: k", "Idempotency-Key: k"}, 400, "bad-request", "Idempotency-Key"},
		{"PUT", "/v1/leases/a", `{"token":42}`, []string{"Idempotency-Key:"}, 400, "bad-request", "Idempotency-Key"},
		{"PUT", "/v1/leases/a", `{"token":42}`, []string{"Idempotency-Key: a", "Idempotency-Key: b"}, 400, "bad-request", "Idempotency-Key"},
		{"DELETE", "/v1/leases/a?token=42", "", []string{"Idempotency-Key: " + strings.Repeat("k", 129)}, 400, "bad-request", "Idempotency-Key"},
		// Unknown paths.
		{"GET", "/ui", "", nil, 404, "not-found", ""},
		{"GET", "/ui/index.html", "", nil, 404, "not-found", ""},
		{"GET", "/ui/console.js/x", "", nil, 404, "not-found", ""},
		{"GET", "/ui%2Fconsole.js", "", nil, 404, "not-found", ""},
		{"GET", "/v1", "", nil, 404, "not-found", ""},
		{"GET", "/v2/leases/a", "", nil, 404, "not-found", ""},
		{"GET", "/v1/Leases/a", "", nil, 404, "not-found", ""},
		{"GET", "/v1%2Fleases/a", "", nil, 404, "not-found", ""},
		{"GET", "/livez%00", "", nil, 404, "not-found", ""},
		{"GET", "/v1/tokens", "", nil, 404, "not-found", ""},
		{"GET", "/v1/tokens/4/2", "", nil, 404, "not-found", ""},
		{"OPTIONS", "*", "", nil, 404, "not-found", ""},
		{"GET", "/v1/cluster/nodes", "", nil, 405, "method-not-allowed", ""},
		{"POST", "/v1/cluster/nodes", `{"id":"n4","role":"voter"}`, nil, 400, "bad-request", "role"},
		{"DELETE", "/v1/cluster/nodes/n4?force=true", "", nil, 400, "bad-request", "force"},
		{"POST", "/v1/cluster/leader", `{"to":"n4"}`, nil, 400, "bad-request", "to"},
		{"POST", "/v1/cluster/restore", "", nil, 400, "bad-request", "file"},
		{"POST", "/v1/cluster/restore?token_floor=0", "x", nil, 400, "bad-request", "token_floor"},
		{"POST", "/v1/cluster/restore?other_cluster=yes", "x", nil, 400, "bad-request", "other_cluster"},
		{"GET", "/v1/cluster/backup?stale=1", "", nil, 400, "bad-request", "stale"},
		{"GET", "/metrics?x=1", "", nil, 400, "bad-request", "x"},
		{"GET", "/?token=7", "", nil, 400, "bad-request", "token"},
		// Paths that other servers would clean.
		{"GET", "//", "", nil, 400, "bad-request", ""},
		{"GET", "//v1/leases/a", "", nil, 400, "bad-request", ""},
		{"GET", "/v1//leases/a", "", nil, 400, "bad-request", ""},
		{"GET", "/v1/./leases/a", "", nil, 400, "bad-request", ""},
		{"GET", "/x/../v1/leases/a", "", nil, 400, "bad-request", ""},
		{"GET", "/x/%2e%2e/v1/leases/a", "", nil, 400, "bad-request", ""},
		{"GET", "/livez/", "", nil, 400, "bad-request", ""},
		{"GET", "/ui/", "", nil, 400, "bad-request", ""},
		{"GET", "/ui/%2e%2e/index.html", "", nil, 400, "bad-request", ""},
		{"GET", "/ui/..%2Findex.html", "", nil, 400, "bad-request", ""},
		{"GET", "/v1/cluster/", "", nil, 400, "bad-request", ""},
		{"GET", "/v1/tokens/42/", "", nil, 400, "bad-request", ""},
		{"GET", "/v1/tokens/", "", nil, 400, "bad-request", ""},
		{"GET", "/v1/leases/", "", nil, 400, "bad-request", "resource"},
		{"GET", "/v1/sequences/", "", nil, 400, "bad-request", "sequence"},
		{"POST", "/v1/leases/", acquire, nil, 400, "bad-request", "resource"},
		// Methods.
		{"PATCH", "/v1/leases/a", "", nil, 405, "method-not-allowed", ""},
		{"OPTIONS", "/v1/leases/a", "", nil, 405, "method-not-allowed", ""},
		{"get", "/v1/leases/a", "", nil, 405, "method-not-allowed", ""},
		{"PUT", "/v1/leases", "", nil, 405, "method-not-allowed", ""},
		{"PATCH", "/v1/sequences/s", "", nil, 405, "method-not-allowed", ""},
		{"POST", "/v1/sequences", "", nil, 405, "method-not-allowed", ""},
		{"DELETE", "/v1/tokens/42", "", nil, 405, "method-not-allowed", ""},
		{"POST", "/v1/cluster", "", nil, 405, "method-not-allowed", ""},
		{"POST", "/livez", "", nil, 405, "method-not-allowed", ""},
		{"POST", "/readyz", "", nil, 405, "method-not-allowed", ""},
		{"POST", "/", "", nil, 405, "method-not-allowed", ""},
	} {
		a := send(t, addr, c.method, c.target, c.body, c.headers...)
		shown := fmt.Sprintf("%s %.80s %.80s %.80q", c.method, c.target, c.body, c.headers)
		p := a.problem(t)
		if a.StatusCode != c.status || p.Type != c.code || p.Field != c.field || p.Detail == "" {
			t.Errorf("%s: %d %s\nwant %d %s, field %q", shown, a.StatusCode, a.body, c.status, c.code, c.field)
		}
		if asked := f.calls(); len(asked) != 0 {
			t.Errorf("%s: refused, but the authority was asked %v", shown, asked)
		}
		if (a.Header.Get("Allow") != "") != (c.status == 405) {
			t.Errorf("%s: Allow is %q", shown, a.Header.Get("Allow"))
		}
		if a.Header.Get("Highwater-Leader") != "n2" {
			t.Errorf("%s: the leader is not named", shown)
		}
	}
}

func TestAllowListsARoutesMethods(t *testing.T) {
	_, addr := serve(t)
	for target, want := range map[string]string{
		"/v1/leases/a": "DELETE, GET, HEAD, POST, PUT", "/v1/leases": "GET, HEAD, POST",
		"/v1/sequences/s": "DELETE, GET, HEAD, POST, PUT", "/v1/sessions": "GET, HEAD, POST", "/v1/sessions/x": "DELETE, GET, HEAD, PUT", "/v1/batch": "POST",
		"/v1/queues/a": "GET, HEAD", "/v1/events": "GET, HEAD", "/v1/sequences": "GET, HEAD",
		"/v1/tokens/1": "GET, HEAD", "/v1/cluster": "GET, HEAD", "/v1/cluster/floor": "GET, HEAD, POST", "/v1/cluster/nodes": "POST", "/v1/cluster/nodes/n1": "DELETE", "/v1/cluster/leader": "POST", "/v1/node/pause": "DELETE, GET, HEAD", "/v1/cluster/backup": "GET, HEAD", "/v1/cluster/restore": "POST", "/livez": "GET, HEAD", "/openapi.yaml": "GET, HEAD", "/readyz": "GET, HEAD", "/": "GET, HEAD", "/ui/console.js": "GET, HEAD",
	} {
		if got := send(t, addr, "PATCH", target, "").Header.Get("Allow"); got != want {
			t.Errorf("%s allows %q, want %q", target, got, want)
		}
	}
}

func TestAcceptedContentTypes(t *testing.T) {
	_, addr := serve(t)
	for _, contentType := range []string{"application/json", "application/json; charset=utf-8", "Application/JSON;charset=UTF-8",
		"application/x-www-form-urlencoded", "application/x-www-form-urlencoded; charset=utf-8", ""} {
		if a := send(t, addr, "POST", "/v1/leases/a", `{"holder":"h"}`, "Content-Type: "+contentType, "Content-Encoding: identity"); a.StatusCode != 201 {
			t.Errorf("%q: %d %s", contentType, a.StatusCode, a.body)
		}
	}
}

// Renew and release are idempotent by nature, so they accept a key and ignore it.
func TestRenewAndReleaseIgnoreIdempotencyKeys(t *testing.T) {
	_, addr := serve(t)
	key := "Idempotency-Key: " + strings.Repeat("k", 128)
	for _, a := range []response{
		send(t, addr, "PUT", "/v1/leases/a", `{"token":42}`, key),
		send(t, addr, "DELETE", "/v1/leases/a?token=42", "", key),
		send(t, addr, "GET", "/v1/leases/a", "", key),
	} {
		if a.StatusCode != 200 {
			t.Errorf("%d %s", a.StatusCode, a.body)
		}
	}
}

func TestResponsesNameTheCluster(t *testing.T) {
	for _, id := range []string{"c1", ""} {
		_, addr := serve(t, func(c *Config) { c.ClusterID = func() string { return id } })
		for _, target := range []string{"/livez", "/nothing", "/metrics", "/v1/events", "/v1/cluster/backup", "/%zz"} {
			conn, err := net.Dial("tcp", addr)
			if err != nil {
				t.Fatal(err)
			}
			fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: %s\r\n\r\n", target, addr)
			resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
			conn.Close()
			if err != nil {
				t.Fatalf("%s: %v", target, err)
			}
			if got, sent := resp.Header["Highwater-Cluster"]; sent != (id != "") || sent && got[0] != id {
				t.Errorf("%s: got cluster %q, want %q", target, got, id)
			}
		}
	}
}
