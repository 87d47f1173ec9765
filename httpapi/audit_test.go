package httpapi

import (
	"bytes"
	"errors"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/highwater/highwater/lease"
)

// lines records what is written to it.
type lines struct {
	mu   sync.Mutex
	text bytes.Buffer
	err  error
}

func (l *lines) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err != nil {
		return 0, l.err
	}
	return l.text.Write(b)
}

// take returns what was written since the last call.
func (l *lines) take() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	defer l.text.Reset()
	return l.text.String()
}

var auditHead = regexp.MustCompile(`^\{"time":"20[0-9T:.-]+Z","node":"n1","client":"127\.0\.0\.1:\d+",`)

// Each change has a line on the node that received it. Requests that change nothing have none.
func TestAuditRecordsEachChange(t *testing.T) {
	ring := newKeyring(t, "lease:* sequence:* operate:* admin:*", "read:b")
	log := &lines{}
	f, addr := serve(t, func(c *Config) { c.Keys, c.Audit = ring.open(t), log })
	all, none := ring.sent["lease:* sequence:* operate:* admin:*"], ring.sent["read:b"]
	const on = `"session":"` + session + `"`
	for _, c := range []struct {
		method, target, body string
		applied, refused     string // "": no line
	}{
		{"POST", "/v1/leases/a", `{"holder":"w"}`, `"action":"acquire","outcome":"applied","resources":["a"],"token":42,"holder":"w"`, `"action":"acquire","outcome":"forbidden","resources":["a"],"holder":"w"`},
		{"POST", "/v1/leases", `{"resources":["a","b"],"holder":"w",` + on + `}`, `"action":"acquire","outcome":"applied","resources":["a","b"],"token":42,"holder":"w",` + on, `"action":"acquire","outcome":"forbidden","resources":["a","b"],"holder":"w",` + on},
		{"POST", "/v1/leases/a", `{"holder":"w\u2028{\"key\":1}"}`, `"action":"acquire","outcome":"applied","resources":["a"],"token":42,"holder":"w\u2028{\"key\":1}"`, `"action":"acquire","outcome":"forbidden","resources":["a"],"holder":"w\u2028{\"key\":1}"`},
		{"PUT", "/v1/leases/a", `{"token":7}`, `"action":"renew","outcome":"applied","resources":["a"],"token":7`, `"action":"renew","outcome":"forbidden","resources":["a"],"token":7`},
		{"DELETE", "/v1/leases/a?token=7", "", `"action":"release","outcome":"applied","resources":["a"],"token":7`, `"action":"release","outcome":"forbidden","resources":["a"],"token":7`},
		{"DELETE", "/v1/leases/a?force=true&reason=stuck", "", `"action":"revoke","outcome":"applied","resources":["a"],"token":42,"detail":"stuck"`, `"action":"revoke","outcome":"forbidden","resources":["a"],"detail":"stuck"`},
		{"POST", "/v1/sequences/s", `{"count":3}`, `"action":"next","outcome":"applied","sequence":"s","first":1,"last":3`, `"action":"next","outcome":"forbidden","sequence":"s"`},
		{"DELETE", "/v1/sequences/s", "", `"action":"delete-sequence","outcome":"applied","sequence":"s"`,
			`"action":"delete-sequence","outcome":"forbidden","sequence":"s"`},
		{"PUT", "/v1/sequences/s", `{"start":7}`, `"action":"start-sequence","outcome":"applied","sequence":"s","first":7`, `"action":"start-sequence","outcome":"forbidden","sequence":"s","first":7`},
		{"POST", "/v1/sessions", `{"holder":"w"}`, `"action":"create-session","outcome":"applied","holder":"w",` + on, `"action":"create-session","outcome":"forbidden","holder":"w"`},
		{"PUT", "/v1/sessions/" + session, "", `"action":"renew-session","outcome":"applied",` + on, `"action":"renew-session","outcome":"applied",` + on},
		{"DELETE", "/v1/sessions/" + session, "", `"action":"end-session","outcome":"applied",` + on, `"action":"end-session","outcome":"applied",` + on}, // the authority checks the owner
		{"POST", "/v1/cluster/floor", `{"at_least":99}`, `"action":"raise-floor","outcome":"applied","token":99`, `"action":"raise-floor","outcome":"forbidden","token":99`},
		{"POST", "/v1/cluster/recovery", `{"at_least":99}`, `"action":"finish-recovery","outcome":"applied","token":99`, `"action":"finish-recovery","outcome":"forbidden","token":99`},
		{"POST", "/v1/cluster/nodes", `{"id":"n4","instance":"` + session + `","cluster_addr":"h:1"}`, `"action":"add-node","outcome":"applied","detail":"n4 h:1"`, `"action":"add-node","outcome":"forbidden","detail":"n4 h:1"`},
		{"DELETE", "/v1/cluster/nodes/n4", "", `"action":"remove-node","outcome":"applied","detail":"n4"`, `"action":"remove-node","outcome":"forbidden","detail":"n4"`},
		{"DELETE", "/v1/node/pause", "", `"action":"resume","outcome":"applied"`, `"action":"resume","outcome":"forbidden"`},
		{"POST", "/v1/cluster/leader", "", `"action":"move-leader","outcome":"applied"`, `"action":"move-leader","outcome":"forbidden"`},
		{"POST", "/v1/cluster/restore", "x", `"action":"restore","outcome":"applied","token":7`, `"action":"restore","outcome":"forbidden"`},
		{"GET", "/v1/cluster/backup", "", `"action":"backup","outcome":"applied"`, `"action":"read","outcome":"forbidden","detail":"/v1/cluster/backup"`},
		{"GET", "/v1/leases?prefix=a", "", "", `"action":"read","outcome":"forbidden","detail":"/v1/leases?prefix=a"`},
		{"GET", "/v1/cluster", "", "", ""},
		{"POST", "/v1/batch", `{"operations":[{"op":"acquire","resource":"a","holder":"w"},{"op":"renew","resource":"a","token":1},{"op":"release","resource":"a","token":7},{"op":"release","resource":"a","token":42}]}`,
			`"action":"acquire","outcome":"applied","resources":["a"],"token":42,"holder":"w"|"action":"renew","outcome":"applied","resources":["a"],"token":1|"action":"release","outcome":"applied","resources":["a"],"token":42`, // the one with token 7 is refused
			`"action":"acquire","outcome":"forbidden","resources":["a"],"holder":"w"|"action":"renew","outcome":"forbidden","resources":["a"],"token":1|` +
				`"action":"release","outcome":"forbidden","resources":["a"],"token":7|"action":"release","outcome":"forbidden","resources":["a"],"token":42`},
	} {
		for key, want := range map[string]string{all: c.applied, none: c.refused, "X: y": ""} {
			status(t, addr, c.method, c.target, c.body, key)
			name := `"key":"lease:* sequence:* operate:* admin:*",`
			if key == none {
				name = `"key":"read:b",`
			}
			var got []string
			for line := range strings.Lines(log.take()) {
				rest := auditHead.ReplaceAllString(strings.TrimSuffix(line, "\n"), "")
				got = append(got, strings.TrimSuffix(strings.TrimPrefix(rest, name), "}"))
			}
			if strings.Join(got, "|") != want {
				t.Errorf("%s %s %s: the audit log has\n%s\nwant\n%s", c.method, c.target, c.body, strings.Join(got, "\n"), want)
			}
		}
	}

	for _, c := range []struct {
		err  error
		line string
	}{
		{&lease.Error{Code: lease.CodeLeaseHeld}, ""},
		{&lease.Error{Code: lease.CodeNoLeader, Applied: lease.AppliedNo}, ""},
		{&lease.Error{Code: lease.CodeOutcomeUnknown, Applied: lease.AppliedUnknown}, `"outcome":"unknown"`},
		{errors.New("a failure inside"), `"outcome":"unknown"`},
		{&lease.Error{Code: lease.CodeForbidden}, `"outcome":"forbidden"`},
	} {
		f.set(func(f *fake) { f.err = c.err })
		send(t, addr, "POST", "/v1/leases/a", `{"holder":"w"}`, all)
		if got := log.take(); !strings.Contains(got, c.line) || (got == "") != (c.line == "") {
			t.Errorf("after %v the audit log has %q", c.err, got)
		}
	}
}

// A log that cannot be written does not fail requests, and its lost lines are counted.
func TestLostAuditLines(t *testing.T) {
	_, addr := serve(t, func(c *Config) { c.Audit = &lines{err: errors.New("no space left on device")} })
	if a := send(t, addr, "POST", "/v1/leases/a", `{"holder":"w"}`); a.StatusCode != 201 {
		t.Errorf("%d %s", a.StatusCode, a.body)
	}
	if got := scrape(t, addr); !strings.Contains(got, "\nhighwater_audit_lost_lines_total 1\n") {
		t.Errorf("the metrics do not tell of it: %s", got)
	}
}

// stuck blocks writes until it is closed, like a stalled disk.
type stuck struct {
	lines
	until chan struct{}
}

func (s *stuck) Write(b []byte) (int, error) {
	<-s.until
	return s.lines.Write(b)
}

// Responses do not wait for a stalled disk; their lines are written later.
func TestAuditOnAStalledDisk(t *testing.T) {
	log := &stuck{until: make(chan struct{})}
	_, addr := serve(t, func(c *Config) { c.Audit = log })
	for range 3 {
		if a := send(t, addr, "POST", "/v1/leases/a", `{"holder":"w"}`); a.StatusCode != 201 {
			t.Errorf("%d %s", a.StatusCode, a.body)
		}
	}
	close(log.until)
	for got := ""; strings.Count(got, "\n") < 3; {
		got += log.await(t)
	}
}

func TestOnlyAHoldersOwnRenewalsCanBeOmitted(t *testing.T) {
	ring := newKeyring(t, "lease:*", "lease:* operate:*")
	for _, wanted := range []bool{false, true} {
		log := &lines{}
		f, addr := serve(t, func(c *Config) { c.Keys, c.Audit, c.NoAuditRenewals = ring.open(t), log, !wanted })
		f.set(func(f *fake) { f.owner = "lease:*" })
		for _, c := range []struct{ method, target, body, line string }{
			{"PUT", "/v1/leases/a", `{"token":7}`, `"action":"renew","outcome":"applied","resources":["a"],"token":7`},
			{"PUT", "/v1/sessions/" + session, "", `"action":"renew-session","outcome":"applied","session":"` + session + `"`},
		} {
			for key, want := range map[string]bool{"lease:*": wanted, "lease:* operate:*": true} {
				if got := status(t, addr, c.method, c.target, c.body, ring.sent[key]); got != 200 {
					t.Fatal(got)
				}
				if got := log.take(); strings.Contains(got, c.line) != want || want != (got != "") {
					t.Errorf("%s %s by %q, all wanted: %t: the audit log has %q", c.method, c.target, key, wanted, got)
				}
			}
		}
	}
}

// The node's log counts unauthenticated requests instead of listing each.
func TestAuthFailuresAreLoggedInSummary(t *testing.T) {
	ring := newKeyring(t, "read:*")
	log := &lines{}
	_, addr := serve(t, func(c *Config) { c.Keys, c.Logger = ring.open(t), hclog.New(&hclog.LoggerOptions{Output: log}) })
	for range 3 {
		send(t, addr, "GET", "/v1/leases/a", "", "Authorization: Bearer hwk_guess")
	}
	if got := log.take(); strings.Count(got, "last_client=127.0.0.1:") != 1 || strings.Contains(got, "guess") {
		t.Errorf("the log has %q", got)
	}
}
