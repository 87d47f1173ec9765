package auth

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"net/url"
	"slices"
	"strings"
	"unicode"

	"github.com/highwater/highwater/internal/textfile"
	"github.com/highwater/highwater/lease"
)

// DefaultAudience is the audience that an identity token must have if its line in the auth file names no audience.
const DefaultAudience = "highwater"

// maxClaim limits an issuer, a subject and an audience in the auth file, in bytes.
const maxClaim = 1024

// Claims are the contents of a verified identity token (a JSON Web Token).
type Claims struct {
	Issuer, Subject string
	Audience        []string
}

// Verifier checks the signature and the validity period of identity tokens.
type Verifier interface {
	// SetIssuers replaces the issuers whose tokens are accepted. It must not wait for a response from them.
	SetIssuers(issuers []string)
	// Verify returns a token's claims, or a *lease.Error that does not contain the token.
	Verify(ctx context.Context, token string) (Claims, error)
}

// CheckURL validates the URL of an issuer, or the URL from which an issuer's keys are fetched. field names it in the
// error.
func CheckURL(field, text string) error {
	u, err := url.Parse(text)
	switch {
	case err == nil && u.User != nil:
		return lease.BadRequest(field, "must not contain a user name or password")
	case err != nil, u.Hostname() == "", len(text) > maxClaim,
		strings.ContainsAny(text, "?#*"), strings.ContainsFunc(text, textfile.IsPadding):
		return lease.BadRequest(field, "must be a URL like https://issuer.example.org, without a query, not %.100q",
			text)
	case u.Scheme != "https" && (u.Scheme != "http" || !IsLoopback(u)):
		return lease.BadRequest(field, "must use https, or http on loopback, not %.100q", text)
	}
	return nil
}

// IsLoopback reports whether u names this machine.
func IsLoopback(u *url.URL) bool {
	return u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback()
}

// CheckIdentity validates the fields of an auth file's line that accepts identity tokens. An error names the field,
// with prefix before the name.
func (l Line) CheckIdentity(prefix string) error {
	if l.Issuer == "" {
		return lease.BadRequest(prefix+"issuer", "is required with %[1]ssubject or %[1]saudience", prefix)
	}
	if l.Subject == "" {
		return lease.BadRequest(prefix+"subject", "is required with %sissuer", prefix)
	}
	return cmp.Or(
		CheckURL(prefix+"issuer", l.Issuer),
		checkClaim(prefix+"subject", strings.TrimSuffix(l.Subject, "*"), l.Subject, "may have * only at its end"),
		checkClaim(prefix+"audience", l.Audience, l.Audience, "must not contain *"),
	)
}

// checkClaim validates an issuer, subject or audience in the auth file. It rejects a value that would never match a
// token, such as a value with surrounding spaces or a misplaced "*". literal is value without any permitted wildcard,
// and wildcardRule is the error's text for a "*" in literal.
func checkClaim(field, literal, value, wildcardRule string) error {
	switch {
	case len(value) > maxClaim:
		return lease.BadRequest(field, "must be at most %d bytes long, not %d", maxClaim, len(value))
	case strings.TrimFunc(value, textfile.IsPadding) != value, strings.ContainsFunc(value, unicode.IsControl):
		return lease.BadRequest(field, "must not have control characters or surrounding spaces, as %.100q does", value)
	case strings.Contains(literal, "*"):
		return lease.BadRequest(field, "%s, as in %.100q", wildcardRule, value)
	}
	return nil
}

// identity is a line of the auth file that accepts identity tokens.
type identity struct {
	audience string
	key      *Key
}

// subjects indexes the auth file's lines for one issuer by their subject, without any trailing "*".
type subjects struct {
	exact, prefixes map[string][]identity
	prefixLengths   []int // the lengths of the keys of prefixes, longest first
}

func indexIdentities(keys table) map[string]*subjects {
	issuers := map[string]*subjects{}
	// Sort by audience. The order decides between lines that differ only in audience, and must be the same on every
	// node.
	byAudience := func(a, b credential) int { return strings.Compare(a.audience, b.audience) }
	for _, c := range slices.SortedFunc(maps.Keys(keys), byAudience) {
		if c.issuer == "" {
			continue
		}
		s := issuers[c.issuer]
		if s == nil {
			s = &subjects{exact: map[string][]identity{}, prefixes: map[string][]identity{}}
			issuers[c.issuer] = s
		}
		if prefix, ok := strings.CutSuffix(c.subject, "*"); ok {
			s.prefixes[prefix] = append(s.prefixes[prefix], identity{c.audience, keys[c]})
			s.prefixLengths = append(s.prefixLengths, len(prefix))
		} else {
			s.exact[c.subject] = append(s.exact[c.subject], identity{c.audience, keys[c]})
		}
	}
	for _, s := range issuers {
		slices.Sort(s.prefixLengths)
		s.prefixLengths = slices.Compact(s.prefixLengths)
		slices.Reverse(s.prefixLengths)
	}
	return issuers
}

// match returns the Key of the most specific line in the auth file that accepts an identity token's claims. s may be
// nil.
func (s *subjects) match(c Claims) (*Key, error) {
	// expected is the audience of the first line that matches the token's subject but not its audience, for the error
	// message.
	var expected string
	pick := func(lines []identity) *Key {
		for _, line := range lines {
			if slices.Contains(c.Audience, line.audience) {
				return line.key
			}
			expected = cmp.Or(expected, line.audience)
		}
		return nil
	}
	if s != nil {
		if key := pick(s.exact[c.Subject]); key != nil {
			return key, nil
		}
		for _, n := range s.prefixLengths {
			if n > len(c.Subject) {
				continue
			}
			if key := pick(s.prefixes[c.Subject[:n]]); key != nil {
				return key, nil
			}
		}
	}
	if expected != "" {
		return nil, Unauthenticated("the token's audience is %.200q, not %q", strings.Join(c.Audience, ", "), expected)
	}
	return nil, Unauthenticated("the auth file has no line for the token's subject %.200q", c.Subject)
}

// Unauthenticated returns the error for a request whose credential is not accepted.
func Unauthenticated(format string, args ...any) error {
	return &lease.Error{Code: lease.CodeUnauthenticated, Field: "Authorization", Detail: fmt.Sprintf(format, args...)}
}

// UseVerifier enables the auth file's lines that accept identity tokens. Call it before Watch, and before the first
// request.
func (k *Keys) UseVerifier(v Verifier) {
	k.verifier = v
	k.announceIssuers()
}

func (k *Keys) announceIssuers() {
	if k.verifier != nil {
		k.verifier.SetIssuers(slices.Sorted(maps.Keys(k.loaded.Load().issuers)))
	}
}

// Authenticate returns the key that a client's API key or token stands for, and the subject if it is a token. It can
// wait briefly for an issuer's signing keys.
func (k *Keys) Authenticate(ctx context.Context, sent string) (key *Key, subject string, err error) {
	// Try the credential as an identity token first. Such tokens are long, so hashing them as API keys is costly.
	if k.verifier != nil && strings.Count(sent, ".") >= 2 {
		var claims Claims
		if claims, err = k.verifier.Verify(ctx, sent); err == nil {
			if key, err = k.loaded.Load().issuers[claims.Issuer].match(claims); err == nil {
				return key, claims.Subject, nil
			}
		}
	}
	// Try the credential as an API key even if it failed as a token: a key that an operator has chosen can look like
	// one.
	if key = k.Find(sent); key != nil {
		return key, "", nil
	}
	if err == nil {
		err = Unauthenticated("unknown API key")
	}
	return nil, "", err
}
