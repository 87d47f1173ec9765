package oidc

import (
	"crypto/rsa"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
)

// minRSABits is the smallest size that RFC 7518 allows.
const minRSABits = 2048

// keySet holds an issuer's public signing keys. It is immutable.
type keySet struct {
	keys []jose.JSONWebKey
	// encoded is a JWK set of the keys, in a fixed order.
	encoded jsontext.Value
}

// parseKeySet reads a JWK set. It skips keys that it cannot use, as RFC 7517 asks; go-jose would reject the whole set.
// A set without a usable key is an error. Such a set from a faulty issuer would otherwise replace the keys that work,
// and lock out every client.
func parseKeySet(issuer string, data []byte) (*keySet, error) {
	var document struct {
		Keys []map[string]jsontext.Value `json:"keys"`
	}
	if err := json.Unmarshal(data, &document); err != nil {
		return nil, errors.New("not a JWK set")
	}
	var set keySet
	var encoded []string
	for _, fields := range document.Keys {
		// Certificates are not needed, and go-jose rejects a key whose certificate or thumbprint it cannot parse.
		for _, name := range []string{"x5c", "x5t", "x5t#S256", "x5u"} {
			delete(fields, name)
		}
		var key jose.JSONWebKey
		text, err := json.Marshal(fields, json.Deterministic(true))
		if err == nil && key.UnmarshalJSON(text) == nil && canVerify(key) && signsFor(issuer, text) {
			set.keys, encoded = append(set.keys, key), append(encoded, string(text))
		}
	}
	if len(set.keys) == 0 {
		return nil, fmt.Errorf("no public signing key of type EC, Ed25519, or RSA with at least %d bits", minRSABits)
	}
	slices.Sort(encoded)
	set.encoded = fmt.Appendf(nil, `{"keys":[%s]}`, strings.Join(encoded, ","))
	return &set, nil
}

func canVerify(key jose.JSONWebKey) bool {
	if !key.Valid() || !key.IsPublic() {
		return false
	}
	public, isRSA := key.Key.(*rsa.PublicKey)
	return !isRSA || public.N.BitLen() >= minRSABits
}

// tenantID matches the ID of a Microsoft Entra tenant in an issuer's URL.
var tenantID = regexp.MustCompile(`[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}`)

// signsFor reports whether the JSON Web Key jwk may verify the tokens of issuer. It may not if its field use or key_ops
// excludes signatures, or if its field issuer names another Microsoft Entra tenant.
func signsFor(issuer string, jwk []byte) bool {
	var key struct {
		Use        string   `json:"use"`
		Operations []string `json:"key_ops"`
		// Entra restricts some keys to a tenant. Only the tenant's ID is compared, because a tenant has several issuer
		// URLs.
		Issuer string `json:"issuer"`
	}
	return json.Unmarshal(jwk, &key) == nil &&
		(key.Use == "" || key.Use == "sig" || key.Use == "jwt-svid") && // jwt-svid is SPIFFE's value
		(len(key.Operations) == 0 || slices.Contains(key.Operations, "verify") || slices.Contains(key.Operations, "sign")) &&
		strings.Contains(strings.ToLower(issuer), tenantID.FindString(strings.ToLower(key.Issuer)))
}

// verifies reports whether one of the keys has signed the token.
func (s *keySet) verifies(token *jwt.JSONWebToken) bool {
	header := token.Headers[0]
	return slices.ContainsFunc(s.keys, func(key jose.JSONWebKey) bool {
		return (header.KeyID == "" || key.KeyID == header.KeyID) &&
			(key.Algorithm == "" || key.Algorithm == header.Algorithm) && token.Claims(key) == nil
	})
}

func (s *keySet) has(id string) bool {
	return id != "" && slices.ContainsFunc(s.keys, func(key jose.JSONWebKey) bool { return key.KeyID == id })
}
