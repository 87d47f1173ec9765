package httpapi

import (
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/inspect"
	"github.com/highwater/highwater/lease"
)

// fakeState has one contended lease, a/1, on a session of the API key "lease:a/".
type fakeState struct{}

func (*fake) Inspect() (inspect.State, time.Duration, error) { return fakeState{}, age, nil }

func (fakeState) Totals() inspect.Totals { return inspect.Totals{Leases: 1} }

func (fakeState) EventsBeginAtRestore() bool { return false }

func (fakeState) Contended(_ int, visible func(string) bool) []inspect.Contended {
	if !visible("a/1") {
		return nil
	}
	return []inspect.Contended{{Resource: "a/1", Holder: "h", Waiters: 2}}
}

func (fakeState) Search(lease.Page, string) ([]lease.Lease, string) {
	return []lease.Lease{
		{Resource: "a/1", Holder: "h", Token: 7, GrantedAt: granted, Owner: "lease:a/", Session: sessionID},
	}, ""
}

func (fakeState) Prefixes(string, int) inspect.Prefixes {
	return inspect.Prefixes{Leases: 1, Prefixes: []inspect.Prefix{{Prefix: "a/", Leases: 1}}}
}

func (fakeState) History(string, int) []lease.TokenInfo {
	return []lease.TokenInfo{{Token: 7, State: lease.StateCurrent, Holder: "h", GrantedAt: granted}}
}

// forgottenHold is a grant whose minimum hold has outlasted its entry in the history.
const forgottenHold lease.Token = 43

func (fakeState) MinHold(token lease.Token) time.Duration {
	if token == forgottenHold {
		return time.Hour
	}
	return 0
}

func (fakeState) Slots(pool string) []inspect.Slot {
	return []inspect.Slot{{Resource: pool + "/9", Reason: lease.ReasonMinHold, RemainingMS: 5}}
}

func (fakeState) Taken(string, time.Time) inspect.Taken {
	return inspect.Taken{Token: 7, RemainingMS: 5}
}

func (fakeState) SlotHistory(pool string, _ int, visible func(string) bool) []lease.TokenInfo {
	if !visible(pool + "/8") {
		return nil
	}
	return []lease.TokenInfo{{Token: 6, State: lease.StateReleased, Resources: []string{pool + "/8"}}}
}

func TestInspectFollowsPermissions(t *testing.T) {
	keys := []string{"read:*", "lease:a/", "operate:a/", "operate:*", "operate:b/", "admin:*"}
	const readers = "read:* lease:a/ operate:a/ operate:*"
	ring := newKeyring(t, keys...)
	_, addr := serve(t, func(c *Config) { c.Keys = ring.open(t) })
	for _, c := range []struct{ target, text, seenBy string }{
		{"overview", `"leases":1`, strings.Join(keys, " ")},
		{"overview", "a/1", readers},
		{"overview", `"may_transfer":true`, "operate:*"},
		{"overview", `"may_read":["a/"]`, "lease:a/ operate:a/"},
		{"overview", `"may_read":["*"]`, "read:* operate:*"},
		{"overview", `"may_read":[]`, "admin:*"},
		{"leases?holder=h", "a/1", "read:* operate:*"},
		{"leases?holder=h&prefix=a/", "a/1", readers},
		{"leases?holder=h&prefix=a/", sessionID.String(), "lease:a/ operate:*"},
		{"prefixes", `"leases":1`, "read:* operate:*"},
		{"prefixes?prefix=a/", `"leases":1`, readers},
		{"slots/a", "a/9", readers},
		{"slots/a", "a/8", readers},
		{"slots/a", `"slots":[`, strings.Join(keys, " ")},
		{"history/a/1", `"token":7`, readers},
		{"history/a/1?grants=false", `"grants":[],"taken":{"token":7`, readers},
		{"history/a%2F1", `"may_revoke":true`, "operate:a/ operate:*"},
	} {
		var seenBy []string
		for _, key := range keys {
			a := send(t, addr, "GET", "/v1/inspect/"+c.target, "", ring.sent[key])
			if strings.Contains(string(a.body), c.text) {
				seenBy = append(seenBy, key)
			}
		}
		if strings.Join(seenBy, " ") != c.seenBy {
			t.Errorf("%s shows %s to %v, want %s", c.target, c.text, seenBy, c.seenBy)
		}
		if a := send(t, addr, "GET", "/v1/inspect/"+c.target, ""); a.StatusCode != 401 {
			t.Errorf("%s without an API key: %d", c.target, a.StatusCode)
		}
	}
}

// Every API key may read a forgotten token, because it has no resources to check.
func TestForgottenTokenHidesItsMinHold(t *testing.T) {
	ring := newKeyring(t, "lease:other/")
	_, addr := serve(t, func(c *Config) { c.Keys = ring.open(t) })
	a := send(t, addr, "GET", "/v1/tokens/"+forgottenHold.String(), "", ring.sent["lease:other/"])
	if got, want := strings.TrimSpace(string(a.body)), `{"token":43,"state":"forgotten"}`; got != want {
		t.Errorf("the response is %s, want %s", got, want)
	}
}

func TestInspectNamesInvalidField(t *testing.T) {
	_, addr := serve(t)
	for target, field := range map[string]string{
		"leases": "holder", "leases?holder=h&limit=0": "limit", "overview?x=1": "x", "history/": "resource",
		"history/a?grants=no": "grants", "history/a?consistency=linearizable": "consistency", "prefixes?prefix=" + strings.Repeat("a", 513): "prefix",
	} {
		a := send(t, addr, "GET", "/v1/inspect/"+target, "")
		if a.StatusCode != 400 || !strings.Contains(string(a.body), `"field":"`+field+`"`) {
			t.Errorf("%s: %d %s", target, a.StatusCode, a.body)
		}
	}
}
