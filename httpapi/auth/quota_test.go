package auth

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highwater/highwater/lease"
)

func lineWithQuota(quota string) []byte {
	const line = `{"name":"a","sha256":"%x","rights":["lease:*"],"quota":%s}`
	return fmt.Appendf(nil, line, sha256.Sum256([]byte("secret")), quota)
}

func TestInvalidQuotaNamesTheField(t *testing.T) {
	for _, quota := range []string{`7`, `{"lease":1}`, `{"leases":0}`, `{"leases":-1}`, `{"leases":"1"}`, `{"leases":1.5}`} {
		if _, err := parse(lineWithQuota(quota)); err == nil || !strings.Contains(err.Error(), "quota") {
			t.Errorf("%s: %v", quota, err)
		}
	}
}

func TestParseQuotaRefusesLimitsOutOfRange(t *testing.T) {
	for n, valid := range map[int]bool{0: false, 1: true, lease.MaxQuota: true, lease.MaxQuota + 1: false} {
		if _, err := ParseQuota("quota", map[string]int{"leases": n}); (err == nil) != valid {
			t.Errorf("ParseQuota(%d leases) = %v, want valid = %t", n, err, valid)
		}
	}
}

func TestChangingAQuotaDoesNotInterruptRequests(t *testing.T) {
	keys := &Keys{path: filepath.Join(t.TempDir(), "keys")}
	keys.loaded.Store(&contents{})
	load := func(text []byte) *Key {
		if err := os.WriteFile(keys.path, text, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := keys.Reload(); err != nil {
			t.Fatal(err)
		}
		return keys.Find("secret")
	}
	before := load(lineWithQuota(`null`))
	after := load(lineWithQuota(`{"leases":1,"sessions":2,"waiters":3,"sequences":4}`))
	want := lease.Quota{Leases: 1, Sessions: 2, Waiters: 3, Sequences: 4}
	if after.Caller().Quota != want || before.Revoked().Err() != nil {
		t.Errorf("quota %+v, revoked: %v", after.Caller().Quota, before.Revoked().Err())
	}
	load([]byte(strings.Replace(string(lineWithQuota(`{}`)), "lease:", "read:", 1)))
	if before.Revoked().Err() == nil {
		t.Error("a request from before the quota change survived a change of permissions")
	}
}

func TestQuotaMayBeAnyWholeNumber(t *testing.T) {
	keys, err := parse(lineWithQuota(`{"leases":3.0,"waiters":1e3}`))
	if err != nil {
		t.Fatal(err)
	}
	if got := keys[credential{sum: sha256.Sum256([]byte("secret"))}].Caller().Quota; got != (lease.Quota{Leases: 3, Waiters: 1000}) {
		t.Errorf("got %+v", got)
	}
}

// FuzzAuthFile checks that an accepted file has only keys that the rest of the node can rely on.
func FuzzAuthFile(f *testing.F) {
	f.Add(lineWithQuota(`{"leases":3.0,"sessions":1e3}`))
	f.Add(fmt.Appendf(nil, "\ufeff# comment\r\n%s\r\n", lineWithQuota(`null`)))
	f.Add([]byte(strings.Replace(string(lineWithQuota(`{}`)), "lease:*", `operate:a/","read:b`, 1)))
	f.Add([]byte(identityLine("a", "system:*", "") + identityLine("b", "system:x", "other")))
	f.Fuzz(func(t *testing.T, file []byte) {
		keys, err := parse(file)
		if (err == nil) != (len(keys) > 0) {
			t.Fatalf("%d keys, error %v", len(keys), err)
		}
		issuers := indexIdentities(keys)
		for c, key := range keys {
			if c.issuer != "" {
				// No other line can be more specific for a subject that continues with a control character.
				subject := strings.Replace(c.subject, "*", "\x00", 1)
				found, err := issuers[c.issuer].match(Claims{c.issuer, subject, []string{c.audience}})
				if found != key || CheckURL("issuer", c.issuer) != nil || c.sum != [sha256.Size]byte{} {
					t.Errorf("accepted %+v, which finds %+v, %v", c, found, err)
				}
			}
			if _, err := ParseQuota("quota", key.limits); err != nil || len(key.rights) == 0 ||
				lease.CheckHolder("name", key.Name) != nil || len(key.caller.OperateOn) > lease.MaxOperateOn {
				t.Errorf("accepted %+v", key)
			}
			for _, right := range key.rights {
				if again, err := ParseRight("rights", right.String()); err != nil || again != right {
					t.Errorf("%v reads back as %v, %v", right, again, err)
				}
			}
		}
	})
}
