package httpapi

import (
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/highwater/highwater/httpapi/auth"
)

var errRevoked = auth.Unauthenticated("the API key was revoked or changed during the request")

// authenticate sets q.key and q.subject. Without an auth file, every request has all permissions.
func (q *request) authenticate() (err error) {
	if q.api.keys == nil {
		q.key = auth.Everybody
	} else if q.key, q.subject, err = findKey(q.api.keys, q.Request); err != nil {
		q.api.authFailures.add(q.api.logger, q.RemoteAddr, err)
	}
	return err
}

// findKey authenticates the API key or identity token (a JSON Web Token) in the Authorization header. It returns the
// matching entry of the auth file and, for an identity token, the token's subject.
func findKey(keys *auth.Keys, r *http.Request) (_ *auth.Key, subject string, _ error) {
	header := r.Header["Authorization"]
	if len(header) != 1 {
		return nil, "", auth.Unauthenticated("must be given once: Bearer KEY")
	}
	scheme, secret, _ := strings.Cut(header[0], " ")
	if !strings.EqualFold(scheme, "Bearer") {
		return nil, "", auth.Unauthenticated("must be Bearer KEY")
	}
	return keys.Authenticate(r.Context(), strings.TrimSpace(secret))
}

// tokenLapsed reports whether the request's identity token no longer authenticates as q.key. That happens if the token
// has expired, its issuer has withdrawn the signing key, or a more specific line of the auth file now matches it.
func (q *request) tokenLapsed() bool {
	if q.subject == "" {
		return false
	}
	key, _, err := findKey(q.api.keys, q.Request)
	return err != nil || key.Revoked() != q.key.Revoked()
}

// authFailures counts unauthenticated requests, and logs them at most once a minute.
type authFailures struct {
	mu       sync.Mutex
	loggedAt time.Time
	count    int // failures since loggedAt
}

func (f *authFailures) add(logger hclog.Logger, client string, reason error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.count++
	if time.Since(f.loggedAt) >= time.Minute {
		logger.Warn("rejected requests with a missing or unknown API key", "requests", f.count, "last_client", client,
			"last_error", reason)
		f.loggedAt, f.count = time.Now(), 0
	}
}
