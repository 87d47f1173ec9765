package httpapi

import (
	"crypto/sha256"
	"strings"
	"testing"

	"github.com/highwater/highwater/lease"
)

// key returns the idempotency key of the last request.
func key(t *testing.T, f *fake) lease.Key {
	t.Helper()
	asked := f.calls()
	if len(asked) != 1 {
		t.Fatalf("asked %v", asked)
	}
	switch r := asked[0].(type) {
	case lease.AcquireRequest:
		return r.Key
	case lease.NextRequest:
		return r.Key
	case lease.StartRequest:
		return r.Key
	case lease.RevokeRequest:
		return r.Key
	case lease.CreateSessionRequest:
		return r.Key
	case lease.EndSessionRequest:
		return r.Key
	case lease.BatchRequest:
		return r.Key
	default:
		t.Fatalf("%T has no key", r)
		return lease.Key{}
	}
}

// Two requests have the same hash if and only if they mean the same.
func TestIdempotencyHashDependsOnlyOnMeaning(t *testing.T) {
	f, addr := serve(t)
	const on = "0123456789abcdef0123456789abcdef"
	for _, c := range []struct {
		method, target, body string
		same                 []string // METHOD TARGET BODY
		other                []string
	}{
		{
			"POST", "/v1/leases/a%2Fb", `{"holder":"w","ttl_ms":15000,"metadata":{"in":{"x":[1,2],"y":"b"},"k":1}}`,
			[]string{
				`POST /v1/leases/a/b {"metadata": { "k" : 1 , "in":{"y":"\u0062","x":[1,2]}}, "ttl_ms": 15000, "holder": "\u0077"}`,
				`POST /v1/leases/a/b {"holder":"w","ttl_ms":15000,"metadata":{"in":{"x":[1,2],"y":"b"},"k":1},"wait_ms":7000}`,
				`POST /v1/leases/a/b {"holder":"w","metadata":{"in":{"x":[1,2],"y":"b"},"k":1},"lock_delay_ms":0}`,
			},
			[]string{
				`POST /v1/leases/a/c {"holder":"w","ttl_ms":15000,"metadata":{"in":{"x":[1,2],"y":"b"},"k":1}}`,
				`POST /v1/leases/a/b {"holder":"v","ttl_ms":15000,"metadata":{"in":{"x":[1,2],"y":"b"},"k":1}}`,
				`POST /v1/leases/a/b {"holder":"w","ttl_ms":15001,"metadata":{"in":{"x":[1,2],"y":"b"},"k":1}}`,
				`POST /v1/leases/a/b {"holder":"w","ttl_ms":15000,"metadata":{"in":{"x":[2,1],"y":"b"},"k":1}}`,
				`POST /v1/leases/a/b {"holder":"w","ttl_ms":15000,"metadata":{"in":{"x":[1,2],"y":"b"},"k":1},"lock_delay_ms":1}`,
				`POST /v1/leases {"resources":["a/b"],"holder":"w","ttl_ms":15000,"metadata":{"in":{"x":[1,2],"y":"b"},"k":1}}`,
				`POST /v1/sequences/a/b {}`,
			},
		},
		{
			"POST", "/v1/leases", `{"resources":["a","b"],"holder":"w"}`,
			[]string{`POST /v1/leases {"holder":"w","resources":["a","b"],"wait_ms":1}`},
			[]string{`POST /v1/leases {"resources":["a"],"holder":"w"}`, `POST /v1/leases {"resources":["a","b"],"holder":"w","session":"` + on + `"}`},
		},
		{"POST", "/v1/sequences/s", `{"count":1}`, []string{`POST /v1/sequences/s `, `POST /v1/sequences/s {}`}, []string{`POST /v1/sequences/s {"count":2}`, `PUT /v1/sequences/s {"start":1}`}},
		{"PUT", "/v1/sequences/s", `{"start":7}`, []string{`PUT /v1/sequences/s { "start":7 }`}, []string{`PUT /v1/sequences/s {"start":8}`}},
		{
			"DELETE", "/v1/leases/a?force=true&reason=x", "",
			[]string{`DELETE /v1/leases/a?reason=x&force=true `},
			[]string{`DELETE /v1/leases/a?force=true `, `DELETE /v1/leases/a?force=true&reason=y `, `DELETE /v1/leases/b?force=true&reason=x `, `DELETE /v1/leases/a?force=true&reason=x&token=1 `},
		},
		{"POST", "/v1/sessions", `{"holder":"w","ttl_ms":5000}`, []string{`POST /v1/sessions {"ttl_ms":5000,"holder":"w"}`}, []string{`POST /v1/sessions {"holder":"w","ttl_ms":5001}`}},
		{"DELETE", "/v1/sessions/" + on, "", nil, []string{"DELETE /v1/sessions/1" + on[1:] + " "}},
		{
			"POST", "/v1/batch", `{"operations":[{"op":"next","sequence":"s"},{"op":"release","resource":"a","token":1}]}`,
			[]string{`POST /v1/batch {"operations":[{"sequence":"s","op":"next","count":1},{"op":"release","resource":"a","token":1}]}`},
			[]string{`POST /v1/batch {"operations":[{"op":"release","resource":"a","token":1},{"op":"next","sequence":"s"}]}`},
		},
		{
			"POST", "/v1/batch", `{"operations":[{"op":"acquire","resource":"a","holder":"h","metadata":{"a":1}},{"op":"renew","resource":"b","token":1,"ttl_ms":5000}]}`,
			[]string{`POST /v1/batch {"operations":[{"holder":"h","ttl_ms":15000,"resource":"a","op":"acquire","metadata":{ "a":1 }},{"op":"renew","ttl_ms":5000,"resource":"b","token":1}]}`},
			[]string{
				`POST /v1/batch {"operations":[{"op":"acquire","resource":"a","holder":"h","metadata":{"a":1}},{"op":"renew","resource":"b","token":1,"ttl_ms":5001}]}`,
				`POST /v1/batch {"operations":[{"op":"acquire","resource":"a","holder":"h","metadata":{"a":1},"lock_delay_ms":1},{"op":"renew","resource":"b","token":1,"ttl_ms":5000}]}`,
			},
		},
	} {
		send(t, addr, c.method, c.target, c.body, "Idempotency-Key: k 1")
		first := key(t, f)
		if first.Text != "k 1" || first.Payload == ([16]byte{}) {
			t.Errorf("%s %s: %+v", c.method, c.target, first)
		}
		for i, other := range append(c.same, c.other...) {
			part := strings.SplitN(other, " ", 3)
			a := send(t, addr, part[0], part[1], part[2], "Idempotency-Key: k 1")
			if a.StatusCode >= 300 {
				t.Fatalf("%s: %s", other, a.body)
			}
			if same := key(t, f).Payload == first.Payload; same != (i < len(c.same)) {
				t.Errorf("%s %s %s and %s: the same is %v", c.method, c.target, c.body, other, same)
			}
		}
	}
}

// Every write accepts an idempotency key, and none ignores an invalid one.
func TestWritesAcceptIdempotencyKeys(t *testing.T) {
	f, addr := serve(t)
	for _, c := range []struct {
		method, target, body string
		free                 bool // idempotent by nature, so no key is stored
	}{
		{"POST", "/v1/leases/a", `{"holder":"w"}`, false},
		{"POST", "/v1/leases", `{"resources":["a"],"holder":"w"}`, false},
		{"PUT", "/v1/leases/a", `{"token":1}`, true},
		{"DELETE", "/v1/leases/a?token=1", "", true},
		{"DELETE", "/v1/leases/a?force=true", "", false},
		{"POST", "/v1/cluster/floor", `{"at_least":1}`, true},
		{"POST", "/v1/cluster/leader", "", true},
		{"POST", "/v1/cluster/restore", "x", true},
		{"DELETE", "/v1/cluster/nodes/n4", "", true},
		{"POST", "/v1/sequences/s", "", false},
		{"PUT", "/v1/sequences/s", `{"start":1}`, false},
		{"POST", "/v1/sessions", `{"holder":"w","ttl_ms":5000}`, false},
		{"PUT", "/v1/sessions/0123456789abcdef0123456789abcdef", "", true},
		{"DELETE", "/v1/sessions/0123456789abcdef0123456789abcdef", "", false},
		{"POST", "/v1/batch", `{"operations":[{"op":"next","sequence":"s"}]}`, false},
	} {
		longest := strings.Repeat("k", lease.MaxKey)
		if a := send(t, addr, c.method, c.target, c.body, "Idempotency-Key: "+longest); a.StatusCode >= 300 {
			t.Errorf("%s %s: %s", c.method, c.target, a.body)
		}
		if c.free {
			f.calls()
		} else if got := key(t, f); got.Text != longest {
			t.Errorf("%s %s: %+v", c.method, c.target, got)
		}
		for _, bad := range []string{"Idempotency-Key: " + longest + "k", "Idempotency-Key:", "Idempotency-Key: a\r\nIdempotency-Key: a"} {
			if p := send(t, addr, c.method, c.target, c.body, bad).problem(t); p.Type != "bad-request" || p.Field != "Idempotency-Key" || len(f.calls()) != 0 {
				t.Errorf("%s %s with %.30q: %+v", c.method, c.target, bad, p)
			}
		}
	}
}

func TestReplayedResponsesAreMarked(t *testing.T) {
	f, addr := serve(t)
	f.replayed = true
	for _, r := range []struct{ method, target, body, want string }{
		{"POST", "/v1/leases/a", `{"holder":"h"}`, `{"resource":"a",`},
		{"POST", "/v1/leases", `{"holder":"h","resources":["a","b"]}`, `{"token":42,"leases":[{`},
		{"DELETE", "/v1/leases/a?force=true", "", `{"revoked_token":42,"note":"`},
		{"DELETE", "/v1/sessions/" + session, "", `{"ended":true,`},
		{"PUT", "/v1/sequences/s", `{"start":1}`, `{"name":"s",`},
		{"POST", "/v1/batch", `{"operations":[{"op":"release","resource":"a","token":42}]}`, `{"results":[{"released":true,"replayed":true,"status":200}],`},
	} {
		a := send(t, addr, r.method, r.target, r.body, "Idempotency-Key: k")
		if text := string(a.body); !strings.HasPrefix(text, r.want) || !strings.HasSuffix(text, `,"replayed":true}`) {
			t.Errorf("%s %s: %s", r.method, r.target, text)
		}
	}
	f.err = &lease.Error{Code: lease.CodeSequenceExists, Replayed: true}
	if a := send(t, addr, "PUT", "/v1/sequences/s", `{"start":1}`, "Idempotency-Key: k"); !a.problem(t).Replayed {
		t.Errorf("%s", a.body)
	}
}

// A retry can reach a node of another release, so the text that is hashed is fixed.
func TestIdempotencyHashHasAFixedInput(t *testing.T) {
	f, addr := serve(t)
	for _, c := range []struct{ target, body, hashed string }{
		{"leases/a", `{"wait_ms":1,"holder":"<é>"}`, `{"holder":"<é>","ttl_ms":15000}`},
		{"leases/a", `{"holder":"w","metadata":{"b":1, "a":2}}`, `{"holder":"w","ttl_ms":15000,"metadata":{"a":2,"b":1}}`},
		{"leases", `{"holder":"w","resources":["a","b"]}`, `{"resources":["a","b"],"holder":"w","ttl_ms":15000}`},
		{"sequences/s", "", `{"count":1}`},
		{"sessions", `{"ttl_ms":5000,"holder":"w"}`, `{"holder":"w","ttl_ms":5000}`},
		{"batch", `{"operations":[{"op":"next","sequence":"s"}]}`, `{"operations":[{"op":"next","sequence":"s","count":1}]}`},
	} {
		send(t, addr, "POST", "/v1/"+c.target, c.body, "Idempotency-Key: k")
		want := sha256.Sum256([]byte("POST\x00" + c.target + "\x00\x00" + c.hashed))
		if got := key(t, f).Payload; got != [16]byte(want[:16]) {
			t.Errorf("POST /v1/%s %s has the hash %x, want %x", c.target, c.body, got, want[:16])
		}
	}
}
