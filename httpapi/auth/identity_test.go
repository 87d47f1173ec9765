package auth

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const testIssuer = "https://issuer.example.org"

func identityLine(name, subject, audience string) string {
	return fmt.Sprintf(`{"name":%q,"issuer":%q,"subject":%q,"audience":%q,"rights":["lease:*"]}`+"\n",
		name, testIssuer, subject, audience)
}

// trusting accepts SUBJECT.AUDIENCES.ok as a token of testIssuer.
type trusting struct{ issuers []string }

func (v *trusting) SetIssuers(issuers []string) { v.issuers = issuers }

func (v *trusting) Verify(_ context.Context, token string) (Claims, error) {
	parts := strings.Split(token, ".")
	if parts[2] != "ok" {
		return Claims{}, Unauthenticated("invalid")
	}
	return Claims{testIssuer, parts[0], strings.Split(parts[1], ",")}, nil
}

// openWithVerifier also returns a function that replaces the file and reloads it.
func openWithVerifier(t *testing.T, text string) (*Keys, *trusting, func(string)) {
	keys, verifier := &Keys{path: filepath.Join(t.TempDir(), "keys")}, &trusting{}
	keys.loaded.Store(&contents{})
	keys.UseVerifier(verifier)
	replace := func(text string) {
		t.Helper()
		if err := os.WriteFile(keys.path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := keys.Reload(); err != nil {
			t.Fatal(err)
		}
	}
	replace(text)
	return keys, verifier, replace
}

func TestTheMostSpecificLineNamesAToken(t *testing.T) {
	chosen := fmt.Sprintf(`{"name":"chosen","sha256":"%x","rights":["read:*"]}`, sha256.Sum256([]byte("my.own.key")))
	keys, _, _ := openWithVerifier(t, identityLine("wide", "sa:*", "")+identityLine("exact", "sa:billing:worker", "")+
		identityLine("narrow", "sa:billing:*", "")+identityLine("staging", "sa:billing:worker", "staging")+
		identityLine("ci", "repo:a", "ci")+chosen)
	for token, want := range map[string]string{
		"sa:billing:worker.highwater.ok":         "exact",
		"sa:billing:worker.api,highwater.ok":     "exact",
		"sa:billing:worker.staging,highwater.ok": "exact",
		"sa:billing:worker.staging.ok":           "staging",
		"sa:billing:worker2.highwater.ok":        "narrow",
		"sa:billing2:worker.highwater.ok":        "wide",
		"sa:.highwater.ok":                       "wide",
		"my.own.key":                             "chosen",
		"sa.highwater.ok":                        `no line for the token's subject "sa"`,
		"SA:x.highwater.ok":                      `no line for the token's subject "SA:x"`,
		"repo:ab.ci.ok":                          `no line for the token's subject "repo:ab"`,
		"repo:a.highwater.ok":                    `audience is "highwater", not "ci"`,
		"sa:x.api,b.ok":                          `audience is "api, b", not "highwater"`,
		"sa:x.highwater.forged":                  "invalid",
		"hwk_unknown":                            "unknown API key",
		"":                                       "unknown API key",
	} {
		key, _, err := keys.Authenticate(t.Context(), token)
		if err == nil && key.Name != want || err != nil && !strings.HasSuffix(err.Error(), want) {
			t.Errorf("%s: got %+v, %v; want %s", token, key, err, want)
		}
	}
}

func TestNoTokenIsAcceptedWithoutAVerifier(t *testing.T) {
	keys, _, _ := openWithVerifier(t, identityLine("a", "a", ""))
	keys.UseVerifier(nil)
	if key, _, err := keys.Authenticate(t.Context(), "a.highwater.ok"); key != nil || err == nil {
		t.Errorf("Authenticate() = %+v, %v; want an error", key, err)
	}
}

func TestReloadRevokesOnlyChangedIdentities(t *testing.T) {
	_, apiKey := newKey(t, "svc", "read:*")
	keys, verifier, replace := openWithVerifier(t, identityLine("a", "a", "")+identityLine("b", "b", ""))
	a, subject, _ := keys.Authenticate(t.Context(), "a.highwater.ok")
	b, _, _ := keys.Authenticate(t.Context(), "b.highwater.ok")
	if subject != "a" || !slices.Equal(verifier.issuers, []string{testIssuer}) {
		t.Fatalf("subject %q, issuers %q", subject, verifier.issuers)
	}
	replace(identityLine("a", "a", "highwater") + identityLine("renamed", "b", "") + apiKey)
	if a.Revoked().Err() != nil || b.Revoked().Err() == nil {
		t.Errorf("revoked: a %v, b %v", a.Revoked().Err(), b.Revoked().Err())
	}
	replace(apiKey)
	if _, _, err := keys.Authenticate(t.Context(), "a.highwater.ok"); err == nil || a.Revoked().Err() == nil || len(verifier.issuers) > 0 {
		t.Errorf("after the removal: %v, revoked %v, issuers %q", err, a.Revoked().Err(), verifier.issuers)
	}
}

func TestInvalidIdentityLinesNameTheField(t *testing.T) {
	good := identityLine("a", "s", "")
	with := func(issuer string) string { return strings.Replace(good, testIssuer, issuer, 1) }
	for text, want := range map[string]string{
		with("http://issuer.example.org"):                    "issuer: must use https",
		with("http://127.0.0.1.example.org"):                 "issuer: must use https",
		with("ftp://localhost"):                              "issuer: must use https",
		with("https://[::1"):                                 "issuer: must be a URL",
		with(testIssuer + strings.Repeat("/a", 512)):         "issuer: must be a URL",
		with("issuer.example.org"):                           "issuer: must be a URL",
		with("https://issuer.example.org?a"):                 "issuer: must be a URL",
		with("https://issuer.example.org/ "):                 "issuer: must be a URL",
		with("https://me:secret@example.org"):                "issuer: must not contain a user name or password",
		with(""):                                             "issuer: is required",
		identityLine("a", "", ""):                            "subject: is required",
		identityLine("a", "a:*:b", ""):                       "subject: may have * only at its end",
		identityLine("a", "a ", ""):                          "subject: must not have",
		identityLine("a", "a\tb", ""):                        "subject: must not have",
		identityLine("a", "a", "*"):                          "audience: must not contain *",
		identityLine("a", strings.Repeat("s", 1025), ""):     "subject: must be at most",
		good + identityLine("b", "s", "highwater"):           "line 2: subject: an earlier line",
		strings.Replace(good, "{", `{"sha256":"00",`, 1):     "sha256: must be omitted",
		strings.Replace(good, `"audience":""`, `"aud":1`, 1): `unknown field "aud"`,
	} {
		if _, err := parse([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.200s: got %v, want %s", text, err, want)
		}
	}
	for _, issuer := range []string{"http://127.0.0.1:8080", "http://localhost/a", "http://[::1]:1", "https://example.org/a/"} {
		if _, err := parse([]byte(with(issuer))); err != nil {
			t.Errorf("%s: %v", issuer, err)
		}
	}
}
