package chaos

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/history"
)

func TestReplayedRefusalDoesNotShowTheCurrentHolder(t *testing.T) {
	for _, replayed := range []bool{false, true} {
		r := Record{Op: OpAcquire, Name: "r", Status: http.StatusConflict}
		readReply(&r, reply{"application/problem+json", fmt.Appendf(nil,
			`{"type":"urn:highwater:problem:lease-held","status":409,"reason":"held",`+
				`"holder":"a","current_token":5,"remaining_ms":1,"replayed":%t}`, replayed), true})
		if r.Outcome != Refused || r.Replayed != replayed || (r.HeldToken == 0) != replayed {
			t.Errorf("%+v", r)
		}
	}
}

func TestOnlyANodesResponseCanBreakTheContract(t *testing.T) {
	const html, page, problem = "text/html", "<html>", `{"type":"urn:highwater:problem:no-leader"`
	for name, c := range map[string]struct {
		status                  int
		node, contentType, body string
		outcome                 Outcome
		malformed               bool
	}{
		"bad gateway":          {502, "", html, page, Unknown, false},
		"empty 503":            {503, "", "", "", Unknown, false},
		"a gateway's problem":  {504, "", problemType, `{"type":"about:blank"}`, Unknown, false},
		"rate limit":           {429, "", "application/json", `{"message":"slow down"}`, Refused, false},
		"redirect":             {302, "", html, page, Refused, false},
		"maintenance page":     {200, "", html, page, Unknown, false},
		"a node's problem":     {503, "n1", problemType, problem + `,"applied":"no"}`, Refused, false},
		"a node's page":        {500, "n1", html, page, Unknown, true},
		"a node's bare 503":    {503, "n1", problemType, problem + "}", Unknown, true},
		"the same, no headers": {503, "", problemType, problem + "}", Unknown, true},
		"truncated success":    {200, "", "application/json", "{", Unknown, true},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Highwater-Node", c.node)
			w.Header().Set("Content-Type", c.contentType)
			w.WriteHeader(c.status)
			fmt.Fprint(w, c.body)
		}))
		caller := NewCaller("c", NewHistory())
		batched := caller.Batch(t.Context(), server.URL, []Record{{Op: OpNext, Name: "s", Count: 1}})
		for _, r := range append(batched, caller.Next(t.Context(), server.URL, "s", 1)) {
			if r.Outcome != c.outcome || strings.HasPrefix(r.Detail, history.Malformed) != c.malformed {
				t.Errorf("%s: recorded %v, want the outcome %s and malformed = %t", name, r, c.outcome, c.malformed)
			}
		}
		server.Close()
	}
}

// When a node fails, nginx sends a PUT or DELETE to the next one, although the first may have applied it.
func TestProxyMayRepeatARequest(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", problemType)
		w.WriteHeader(http.StatusServiceUnavailable)
		fmt.Fprint(w, `{"type":"urn:highwater:problem:no-leader","applied":"no"}`)
	}))
	defer server.Close()
	caller := NewCaller("c", NewHistory())
	caller.proxied = true
	for op, want := range map[Op]Outcome{OpAcquire: Refused, OpRenew: Unknown, OpRelease: Unknown, OpRevoke: Unknown, OpEnd: Unknown} {
		r := caller.send(t.Context(), server.URL, Record{Op: op, Name: "r", Token: 1})
		if keyed := op == OpRevoke || op == OpEnd; r.Outcome != want || (r.Key != "") != keyed {
			t.Errorf("recorded %v, want the outcome %s and an idempotency key = %t", r, want, keyed)
		}
	}
}
