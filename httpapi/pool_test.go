package httpapi

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// acquireForms returns the targets and bodies of each way to acquire "pool" with the given extra fields.
func acquireForms(fields string) map[string]string {
	return map[string]string{
		"/v1/leases/pool": `{"holder":"w",` + fields + `}`,
		"/v1/leases":      `{"resources":["pool"],"holder":"w",` + fields + `}`,
		"/v1/batch":       `{"operations":[{"op":"acquire","resource":"pool","holder":"w",` + fields + `}]}`,
	}
}

func TestLimitAndMinHoldReachTheAuthority(t *testing.T) {
	log := &lines{}
	f, addr := serve(t, func(c *Config) { c.Audit = log })
	hashes := map[[16]byte]bool{}
	for _, want := range []struct {
		limit   int
		minHold time.Duration
	}{{5, time.Hour}, {5, 0}, {4, 0}} {
		fields := fmt.Sprintf(`"limit":%d,"min_hold_ms":%d`, want.limit, want.minHold.Milliseconds())
		for target, body := range acquireForms(fields) {
			slot := `"` + lease.SlotName("pool", want.limit-1) + `"`
			if a := send(t, addr, "POST", target, body, "Idempotency-Key: k"); !strings.Contains(string(a.body), slot) {
				t.Fatalf("%s: %d %s", body, a.StatusCode, a.body)
			}
			var got lease.AcquireRequest
			switch r := f.calls()[0].(type) {
			case lease.AcquireRequest:
				got = r
			case lease.BatchRequest:
				got = *r.Operations[0].Acquire
				got.Key = r.Key
			}
			if got.Limit != want.limit || got.MinHold != want.minHold || hashes[got.Key.Payload] {
				t.Errorf("%s was passed on as %+v", body, got)
			}
			hashes[got.Key.Payload] = true
			if line := log.await(t); !strings.Contains(line, `"resources":[`+slot+`]`) {
				t.Errorf("%s: the audit line does not name the slot: %s", body, line)
			}
		}
	}
}

// await returns the next text that is written.
func (l *lines) await(t *testing.T) (text string) {
	t.Helper()
	testkit.Until(t, "a line to be written", func() bool { text = l.take(); return text != "" })
	return text
}

func TestBadLimitAndMinHoldAreNamed(t *testing.T) {
	f, addr := serve(t)
	check := func(target, body, field string) {
		t.Helper()
		a := send(t, addr, "POST", target, body)
		if a.StatusCode != 400 || !strings.HasSuffix(a.problem(t).Field, field) || len(f.calls()) != 0 {
			t.Errorf("%s: %d %s", body, a.StatusCode, a.body)
		}
	}
	for field, values := range map[string][]string{
		"limit": {"0", "-1", "1025", "1.5", `"5"`}, "min_hold_ms": {"-1", "86400001", "true"},
	} {
		for _, value := range values {
			for target, body := range acquireForms(`"` + field + `":` + value) {
				check(target, body, field)
			}
		}
	}
	check("/v1/leases", `{"resources":["a","b"],"holder":"w","limit":2}`, "limit")
	check("/v1/batch", `{"operations":[{"op":"renew","resource":"a","token":1,"limit":2}]}`, "limit")
}

func TestPoolNeedsPermissionForEverySlot(t *testing.T) {
	allowed := map[string]bool{
		"lease:*": true, "lease:pool/": true, "lease:pool/0 lease:pool/1": true,
		"lease:pool": false, "lease:pool/0": false, "lease:pool/1": false, "lease:pool/0/": false, "operate:pool/": false,
	}
	for name, want := range allowed {
		ring := newKeyring(t, name)
		f, addr := serve(t, func(c *Config) { c.Keys = ring.open(t) })
		for target, body := range acquireForms(`"limit":2`) {
			a := send(t, addr, "POST", target, body, ring.sent[name])
			if (len(f.calls()) == 1) != want || strings.Contains(string(a.body), "lacks permission lease:pool/") == want {
				t.Errorf("%s with %q: %d %s", target, name, a.StatusCode, a.body)
			}
		}
	}
}

func TestPrefixPermissionShowsOnlyPoolWaiters(t *testing.T) {
	const pooled = `{"holder":"pooled","node":"n1","waited_ms":0,"limit":5}]}`
	ring := newKeyring(t, "read:pool", "lease:pool/", "lease:pool/0")
	_, addr := serve(t, func(c *Config) { c.Keys = ring.open(t) })
	for name, want := range map[string]string{
		"read:pool": `"waited_ms":0},` + pooled, "lease:pool/": `{"waiters":[` + pooled, "lease:pool/0": "forbidden",
	} {
		if a := send(t, addr, "GET", "/v1/queues/pool", "", ring.sent[name]); !strings.Contains(string(a.body), want) {
			t.Errorf("%s sees %s", name, a.body)
		}
	}
}

func TestMinHoldAndLockDelayReportTheTimeLeft(t *testing.T) {
	f, addr := serve(t)
	for _, c := range []struct {
		method, body string
		code         lease.Code
	}{{"POST", `{"holder":"w"}`, lease.CodeLeaseHeld}, {"GET", "", lease.CodeNotHeld}} {
		for _, reason := range []lease.Reason{lease.ReasonMinHold, lease.ReasonLockDelay} {
			f.set(func(f *fake) { f.err = &lease.Error{Code: c.code, Reason: reason, Remaining: time.Minute} })
			got := send(t, addr, c.method, "/v1/leases/a", c.body).problem(t).ToError()
			if got.Code != c.code || got.Reason != reason || got.Remaining != time.Minute {
				t.Errorf("%s = %#v, want %s with the reason %s and a minute left", c.method, *got, c.code, reason)
			}
		}
	}
}
