package oidc

import (
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4/jwt"
	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/highwater/highwater/internal/oidctest"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

type fields = oidctest.Fields

// onDemand makes every unknown key cause a fetch, and nothing else.
var onDemand = timing{refresh: time.Hour, minRetry: time.Hour, maxRetry: time.Hour, maxWait: time.Minute}

// start returns a verifier for one issuer, after its first fetch.
func start(t *testing.T, issuer *oidctest.Issuer, dir string, timing timing) *Verifier {
	v := New(Config{Dir: dir, Fetcher: &Fetcher{CAFile: issuer.CAFile}, Now: time.Now, Logger: hclog.NewNullLogger()})
	v.timing = timing
	t.Cleanup(v.Close)
	v.SetIssuers([]string{issuer.URL})
	i := (*v.issuers.Load())[issuer.URL]
	testkit.Until(t, "the first fetch", func() bool {
		i.mu.Lock()
		defer i.mu.Unlock()
		return i.failures > 0 || !i.lastSuccess.IsZero()
	})
	return v
}

// expect verifies a token. An empty code means that it must be accepted.
func expect(t *testing.T, v *Verifier, token string, code lease.Code, detail string) {
	t.Helper()
	_, err := v.Verify(t.Context(), token)
	e, _ := errors.AsType[*lease.Error](err)
	if (err == nil) != (code == "") || err != nil && (e == nil || e.Code != code || !strings.Contains(e.Detail, detail)) {
		t.Errorf("got %v, want %q with %q", err, code, detail)
	}
	for part := range strings.SplitSeq(token, ".") {
		if err != nil && len(part) > 10 && strings.Contains(err.Error(), part) {
			t.Errorf("the error quotes the token: %v", err)
		}
	}
}

func accepts(t *testing.T, v *Verifier, token string) {
	t.Helper()
	expect(t, v, token, "", "")
}

func TestEachRejectionSaysWhy(t *testing.T) {
	issuer, stranger := oidctest.Start(t), oidctest.Start(t)
	v := start(t, issuer, t.TempDir(), onDemand)
	impostor := oidctest.NewKey()
	impostor.ID = issuer.Key.ID
	good, now := issuer.Claims("s", nil), time.Now().Unix()
	signed := strings.Split(issuer.Token("s", nil), ".")
	edited := strings.Split(issuer.Token("admin", nil), ".")[1]
	for _, c := range [][2]string{
		{issuer.Token("s", fields{"exp": now - 1}), "expired at"},
		{issuer.Token("s", fields{"nbf": now + 600}), "not valid before"},
		{issuer.Token("s", fields{"iat": now + 600}), "not valid before"},
		{issuer.Token("s", fields{"exp": nil}), "no expiry"},
		{issuer.Token("", nil), "no subject"},
		{issuer.Token("s", fields{"exp": "never"}), "well-formed"},
		{issuer.Token("s", fields{"padding": strings.Repeat("x", maxToken)}), "too large"},
		{issuer.Token("s", fields{"iss": issuer.URL + "/"}), "no line for the token's issuer"},
		{stranger.Token("s", nil), "no line for the token's issuer"},
		{oidctest.Unsigned(fields{"alg": "none"}, good) + ".", "unsigned"},
		{signed[0] + "." + signed[1] + ".", "unsigned"},
		{oidctest.Unsigned(fields{"alg": "HS256", "kid": issuer.Key.ID}, good) + "." + signed[2], `not "HS256"`},
		{impostor.Sign(good), "signature is invalid"},
		{signed[0] + "." + edited + "." + signed[2], "signature is invalid"},
		{oidctest.NewKey().Sign(good), "does not publish"},
		{"a.b.c", "well-formed"},
	} {
		expect(t, v, c[0], lease.CodeUnauthenticated, c[1])
	}
	if n := len(stranger.Requests()); n > 0 {
		t.Errorf("an issuer that is not listed received %d requests", n)
	}
}

func TestATokenMayStartAMinuteEarlyButEndsOnTime(t *testing.T) {
	issuer := oidctest.Start(t)
	v := start(t, issuer, t.TempDir(), onDemand)
	token := issuer.Token("s", fields{"iat": 1000, "nbf": 1000, "exp": 2000})
	at := func(seconds int64) *Verifier {
		v.config.Now = func() time.Time { return time.Unix(seconds, 0) }
		return v
	}
	accepts(t, at(940), token)
	accepts(t, at(1999), token)
	expect(t, at(939), token, lease.CodeUnauthenticated, "not valid before 1970-01-01T00:16:40Z")
	expect(t, at(2000), token, lease.CodeUnauthenticated, "expired at 1970-01-01T00:33:20Z")
}

func TestANewKeyIsFetchedAndAWithdrawnOneRejected(t *testing.T) {
	issuer, next, limited := oidctest.Start(t), oidctest.NewRSAKey(2048), onDemand
	limited.minInterval = 30 * time.Minute
	v := start(t, issuer, t.TempDir(), limited)
	old := issuer.Token("s", nil)
	accepts(t, v, old)
	issuer.Publish(next.JWK())
	accepts(t, v, next.Sign(issuer.Claims("s", nil)))
	expect(t, v, old, lease.CodeUnauthenticated, "does not publish")
}

func TestKeysAreRefreshedInTheBackground(t *testing.T) {
	issuer, often := oidctest.Start(t), onDemand
	often.refresh, often.minRetry, often.maxRetry = time.Millisecond, time.Millisecond, time.Millisecond
	issuer.Override(oidctest.Down)
	v := start(t, issuer, t.TempDir(), often)
	keys := &(*v.issuers.Load())[issuer.URL].keys
	issuer.Override(nil)
	testkit.Until(t, "a retry", func() bool { return keys.Load().has(issuer.Key.ID) })
	issuer.Publish(oidctest.NewKey().JWK())
	testkit.Until(t, "a refresh", func() bool { return !keys.Load().has(issuer.Key.ID) })
}

func TestUnknownKeysCauseFetchesAtABoundedRate(t *testing.T) {
	issuer, limited := oidctest.Start(t), onDemand
	limited.minInterval = 30 * time.Minute
	v := start(t, issuer, t.TempDir(), limited)
	expect(t, v, oidctest.NewKey().Sign(issuer.Claims("s", nil)), lease.CodeUnauthenticated, "does not publish")
	for range 50 {
		expect(t, v, oidctest.NewKey().Sign(issuer.Claims("s", nil)), lease.CodeNoLeader, "has yet to fetch")
	}
	if n := len(issuer.Requests()); n != 4 {
		t.Errorf("%d requests, want two at the start and two on demand", n)
	}
	if due := time.Until((*v.issuers.Load())[issuer.URL].due); due > limited.minInterval {
		t.Errorf("the deferred fetch is due in %v", due)
	}
}

func TestAValidTokenGetsNoFinalRefusalWhileItsFetchIsPostponed(t *testing.T) {
	issuer, limited := oidctest.Start(t), onDemand
	limited.minInterval = 200 * time.Millisecond
	v, next := start(t, issuer, t.TempDir(), limited), oidctest.NewKey()
	expect(t, v, oidctest.NewKey().Sign(issuer.Claims("s", nil)), lease.CodeUnauthenticated, "does not publish")
	issuer.Publish(next.JWK())
	testkit.Until(t, "the new key", func() bool {
		_, err := v.Verify(t.Context(), next.Sign(issuer.Claims("s", nil)))
		if err != nil && !errors.Is(err, lease.ErrNoLeader) {
			t.Fatalf("got %v, want an error that clients retry", err)
		}
		return err == nil
	})
}

func TestAClientWithAWrongKeyDoesNotDelayANewKey(t *testing.T) {
	issuer, limited := oidctest.Start(t), onDemand
	limited.minInterval = 30 * time.Minute
	v := start(t, issuer, t.TempDir(), limited)
	i, wrong := (*v.issuers.Load())[issuer.URL], oidctest.NewKey().Sign(issuer.Claims("s", nil))
	expect(t, v, wrong, lease.CodeUnauthenticated, "does not publish")
	i.mu.Lock()
	i.demanded, i.demandedForNew = time.Time{}, time.Time{} // as if the client had started long ago
	i.mu.Unlock()
	for range 10 {
		expect(t, v, wrong, lease.CodeUnauthenticated, "does not publish")
	}

	next := oidctest.NewKey()
	issuer.Publish(issuer.Key.JWK(), next.JWK())
	accepts(t, v, next.Sign(issuer.Claims("s", nil)))
	if n := len(issuer.Requests()); n != 8 {
		t.Errorf("%d requests, want two each for the start, the wrong key, its retries and the new key", n)
	}
}

func TestKeysOutlastEveryKindOfOutageAndARestart(t *testing.T) {
	issuer, dir := oidctest.Start(t), t.TempDir()
	start(t, issuer, dir, onDemand).Close()
	keysAre := func(body string) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == oidctest.KeysPath {
				w.Write([]byte(body))
			} else {
				issuer.Respond(w, r, issuer.URL, issuer.URL+oidctest.KeysPath)
			}
		}
	}
	for name, outage := range map[string]http.HandlerFunc{
		"down": oidctest.Down, "404": http.NotFound, "no keys": keysAre(`{"keys":[]}`), "HTML": keysAre("<html>"),
		"huge": keysAre(strings.Repeat(" ", maxDocument+1)),
	} {
		t.Run(name, func(t *testing.T) {
			issuer.Override(outage)
			v := start(t, issuer, dir, onDemand)
			expect(t, v, oidctest.NewKey().Sign(issuer.Claims("s", nil)), lease.CodeNoLeader, "cannot fetch")
			accepts(t, v, issuer.Token("s", nil))
			want := "# HELP highwater_issuer_fetch_failures_total Failed attempts to fetch an issuer's signing keys.\n" +
				"# TYPE highwater_issuer_fetch_failures_total counter\n" +
				`highwater_issuer_fetch_failures_total{issuer="` + issuer.URL + `"} 2` + "\n"
			if err := testutil.CollectAndCompare(v, strings.NewReader(want), "highwater_issuer_fetch_failures_total"); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestAFrozenIssuerDelaysNoKnownKey(t *testing.T) {
	issuer, impatient := oidctest.Start(t), onDemand
	impatient.maxWait = time.Millisecond
	v := start(t, issuer, t.TempDir(), impatient)
	var frozen atomic.Bool
	issuer.Override(func(_ http.ResponseWriter, r *http.Request) {
		frozen.Store(true)
		<-r.Context().Done()
		frozen.Store(false)
	})
	expect(t, v, oidctest.NewKey().Sign(issuer.Claims("s", nil)), lease.CodeNoLeader, "cannot fetch")
	testkit.Until(t, "the fetch", frozen.Load)
	accepts(t, v, issuer.Token("s", nil))
	if !frozen.Load() {
		t.Error("the token waited for the fetch")
	}
}

func TestRemovingAnIssuerForgetsItsKeys(t *testing.T) {
	issuer, dir := oidctest.Start(t), t.TempDir()
	v, token := start(t, issuer, dir, onDemand), issuer.Token("s", nil)
	accepts(t, v, token)
	v.SetIssuers(nil)
	expect(t, v, token, lease.CodeUnauthenticated, "issuer")
	issuer.Override(oidctest.Down)
	expect(t, start(t, issuer, dir, onDemand), token, lease.CodeNoLeader, "cannot fetch")
}

func TestACorruptStoreIsReplaced(t *testing.T) {
	issuer, dir := oidctest.Start(t), t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, StoreFile), []byte(`{"version":1,"iss`), 0o600); err != nil {
		t.Fatal(err)
	}
	start(t, issuer, dir, onDemand).Close()
	issuer.Override(oidctest.Down)
	accepts(t, start(t, issuer, dir, onDemand), issuer.Token("s", nil))
}

func TestStoreOfVersion1Opens(t *testing.T) {
	if keys := openStore("testdata", hclog.NewNullLogger()).load("https://issuer.example.org"); !keys.has("golden") {
		t.Errorf("loaded %+v", keys)
	}
}

func TestCacheStaysWithinItsLimitAndDropsExpiredTokensFirst(t *testing.T) {
	c, now := newCache(), time.Now()
	add := func(text string, expiry time.Time) {
		c.put(&verifiedToken{text: text, claims: jwt.Claims{Expiry: jwt.NewNumericDate(expiry)}}, now)
	}
	add("live", now.Add(time.Hour))
	for i := range 3000 {
		add(strings.Repeat("x", 10_000+i), now.Add(-time.Hour))
	}
	if c.get("live") == nil {
		t.Error("expired tokens displaced a live one")
	}
	for i := range 3000 {
		add(strings.Repeat("y", 10_000+i), now.Add(time.Hour))
		if c.bytes > cacheBytes {
			t.Fatalf("%d bytes", c.bytes)
		}
	}
}

// FuzzToken checks that no text passes with claims that the issuer has not signed.
func FuzzToken(f *testing.F) {
	key := oidctest.NewKey()
	keys := keySetOf(f, key.JWK())
	f.Add(key.Sign(fields{"iss": "i", "sub": "s", "aud": "a", "exp": 1}))
	f.Add(oidctest.Unsigned(fields{"alg": "none"}, fields{}) + ".")
	f.Fuzz(func(t *testing.T, text string) {
		token, claims, err := parseToken(text)
		if err != nil {
			if e, ok := errors.AsType[*lease.Error](err); !ok || e.Code != lease.CodeUnauthenticated {
				t.Errorf("error %v", err)
			}
			return
		}
		_ = checkPeriod(claims, time.Unix(1000, 0)) // must not panic
		if keys.verifies(token) && (claims.Issuer != "i" || claims.Subject != "s" || *claims.Expiry != 1) {
			t.Errorf("accepted %+v", claims)
		}
	})
}
