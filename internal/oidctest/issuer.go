// Package oidctest runs an OpenID Connect issuer on loopback, for tests. It signs with the standard library, and so
// shares no code with the verifier.
package oidctest

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"io"
	"log"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"
)

// Fields are the fields of a JSON object.
type Fields = map[string]any

// Key is a signing key with a random ID.
type Key struct {
	ID  string
	ec  *ecdsa.PrivateKey
	rsa *rsa.PrivateKey
}

// NewKey returns a key for ES256.
func NewKey() Key {
	return Key{ID: rand.Text(), ec: must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))}
}

// NewRSAKey returns a key for RS256.
func NewRSAKey(bits int) Key {
	return Key{ID: rand.Text(), rsa: must(rsa.GenerateKey(rand.Reader, bits))}
}

// JWK returns the public key.
func (k Key) JWK() Fields {
	if k.rsa != nil {
		return Fields{
			"kty": "RSA", "kid": k.ID, "use": "sig", "alg": "RS256", "n": encode(k.rsa.N.Bytes()), "e": "AQAB",
		}
	}
	point := must(k.ec.PublicKey.Bytes())
	return Fields{"kty": "EC", "kid": k.ID, "crv": "P-256", "x": encode(point[1:33]), "y": encode(point[33:])}
}

// Sign returns a JSON Web Token with the given claims, signed with k.
func (k Key) Sign(claims Fields) string {
	if k.rsa != nil {
		text := Unsigned(Fields{"alg": "RS256", "kid": k.ID}, claims)
		sum := sha256.Sum256([]byte(text))
		return text + "." + encode(must(rsa.SignPKCS1v15(nil, k.rsa, crypto.SHA256, sum[:])))
	}
	text := Unsigned(Fields{"alg": "ES256", "kid": k.ID}, claims)
	sum := sha256.Sum256([]byte(text))
	r, s, err := ecdsa.Sign(rand.Reader, k.ec, sum[:])
	return text + "." + encode(append(must(r, err).FillBytes(make([]byte, 32)), s.FillBytes(make([]byte, 32))...))
}

// Unsigned returns the header and the claims of a JSON Web Token, encoded and without a signature.
func Unsigned(header, claims Fields) string {
	return encode(must(json.Marshal(header))) + "." + encode(must(json.Marshal(claims)))
}

// Issuer serves a discovery document and keys over HTTPS, at the paths that Kubernetes uses.
type Issuer struct {
	URL    string
	CAFile string
	Key    Key // the key that is published at the start

	mu       sync.Mutex
	keys     []Fields
	override http.HandlerFunc
	requests []*http.Request
}

// The paths that an Issuer serves.
const (
	DiscoveryPath = "/.well-known/openid-configuration"
	KeysPath      = "/openid/v1/jwks"
)

// Start runs an issuer until the test ends.
func Start(t testing.TB) *Issuer {
	i := &Issuer{Key: NewKey(), CAFile: filepath.Join(t.TempDir(), "ca.crt")}
	i.Publish(i.Key.JWK())
	server := httptest.NewUnstartedServer(http.HandlerFunc(i.serve))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	i.URL = "https://" + server.Listener.Addr().String()
	server.StartTLS()
	t.Cleanup(server.Close)
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	if err := os.WriteFile(i.CAFile, ca, 0o600); err != nil {
		t.Fatal(err)
	}
	return i
}

func (i *Issuer) serve(w http.ResponseWriter, r *http.Request) {
	i.mu.Lock()
	i.requests = append(i.requests, r)
	override := i.override
	i.mu.Unlock()
	if override != nil {
		override(w, r)
	} else {
		i.Respond(w, r, i.URL, i.URL+KeysPath)
	}
}

// Respond serves the keys, or a discovery document with the given issuer and jwks_uri.
func (i *Issuer) Respond(w http.ResponseWriter, r *http.Request, issuer, keysURL string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	switch r.URL.Path {
	case DiscoveryPath:
		w.Write(must(json.Marshal(Fields{"issuer": issuer, "jwks_uri": keysURL})))
	case KeysPath:
		w.Write(must(json.Marshal(Fields{"keys": i.keys})))
	default:
		http.NotFound(w, r)
	}
}

// Publish replaces the public keys (JWKs) that the issuer serves.
func (i *Issuer) Publish(keys ...Fields) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.keys = keys
}

// Override lets handler serve all requests. Nil restores the usual responses.
func (i *Issuer) Override(handler http.HandlerFunc) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.override = handler
}

// Down is a handler that breaks every connection.
func Down(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }

// Requests returns the requests so far.
func (i *Issuer) Requests() []*http.Request {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.requests
}

// Claims returns the claims of a unique token for the audience highwater that is valid for an hour, with changes
// applied.
func (i *Issuer) Claims(subject string, changes Fields) Fields {
	now := time.Now().Unix()
	claims := Fields{
		"iss": i.URL, "sub": subject, "aud": []string{"highwater"}, "jti": rand.Text(),
		"iat": now, "nbf": now, "exp": now + 3600,
	}
	maps.Copy(claims, changes)
	return claims
}

// Token signs Claims with i.Key.
func (i *Issuer) Token(subject string, changes Fields) string {
	return i.Key.Sign(i.Claims(subject, changes))
}

// Project writes dir/token as the kubelet does: into a new directory, to which it then redirects a symbolic link. It
// returns the path.
func Project(t testing.TB, dir, token string) string {
	t.Helper()
	version, path := ".."+rand.Text(), filepath.Join(dir, "token")
	previous, _ := os.Readlink(filepath.Join(dir, "..data"))
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	check(os.Mkdir(filepath.Join(dir, version), 0o700))
	check(os.WriteFile(filepath.Join(dir, version, "token"), []byte(token), 0o600))
	check(os.Symlink(version, filepath.Join(dir, "..data_tmp")))
	check(os.Rename(filepath.Join(dir, "..data_tmp"), filepath.Join(dir, "..data")))
	if _, err := os.Lstat(path); err != nil {
		check(os.Symlink("..data/token", path))
	}
	if previous != "" {
		check(os.RemoveAll(filepath.Join(dir, previous)))
	}
	return path
}

func encode(b []byte) string { return base64.RawURLEncoding.EncodeToString(b) }

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
