// Package guards adapts the packages under fence/ to the highwater fence commands. Each kind of target has a file
// that parses its URL, opens it as a guard, and formats the results.
package guards

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/shell"
	"github.com/highwater/highwater/lease"
)

// Forms lists the accepted targets, for help and errors.
const Forms = "postgres://…, mysql://…, sqlite:FILE, redis://…, s3://BUCKET/PREFIX, file:DIR, " +
	"or the http(s)://… URL of a running proxy"

// connectTimeout bounds connecting to a store, unless the target's URL sets a timeout.
const connectTimeout = 10 * time.Second

// Target is a guarded store, as named on the command line.
type Target struct {
	text string // may contain a password
	kind kind
}

// UnmarshalText parses a command-line argument.
func (t *Target) UnmarshalText(text []byte) error {
	scheme, rest, _ := strings.Cut(strings.TrimLeft(string(text), " \t"), ":")
	scheme = strings.ToLower(scheme)
	known, ok := kinds[scheme]
	if !ok {
		return fmt.Errorf("must be %s", Forms)
	}
	if known.unsupported != nil {
		return known.unsupported
	}
	if strings.HasPrefix(rest, "//") {
		rest = strings.TrimRight(rest, "\r\n") // a URL that was read from a secret file may end in a newline
	}
	t.text, t.kind = scheme+":"+rest, known
	return nil
}

var startsWithParameter = regexp.MustCompile(`^[\w-]+=`)

// String returns the target without its password, even if the password makes the URL invalid.
func (t Target) String() string {
	scheme, rest, _ := strings.Cut(t.text, ":")
	rest, isURL := strings.CutPrefix(rest, "//")
	switch {
	case t.text == "", scheme == "file", scheme == "sqlite" && !isURL:
		return t.text
	// Hide the rest of a target that is no URL, such as a driver's DSN, because the password could be anywhere in it.
	case !isURL:
		return scheme + ":…"
	}
	// Find the part of the URL that can have the user and password, which end at an @. An @ in the value of a query
	// parameter does not count.
	authority := rest
	if before, query, _ := strings.Cut(rest, "?"); startsWithParameter.MatchString(query) {
		if _, err := url.Parse(t.text); err == nil || strings.Contains(before, "@") {
			authority = before
		}
	}
	user, place := "", rest
	if at := strings.LastIndex(authority, "@"); at >= 0 {
		user = rest[:strings.IndexAny(rest[:at]+":", ":?")] + "@"
		place = rest[at+1:]
	}
	place, query, _ := strings.Cut(place, "?")
	// The query can hold a password too, so keep only the parameters that locate the target.
	given, _ := url.ParseQuery(query)
	shown := url.Values{}
	for _, name := range []string{"host", "port", "dbname", "user", "socket"} {
		if values, ok := given[name]; ok {
			shown[name] = values
		}
	}
	if len(shown) > 0 {
		place += "?" + shown.Encode()
	}
	return scheme + "://" + user + place
}

// password returns a URL's password, even an empty one. If the URL has none, it returns the value of variable, which
// the store's own client reads.
func password(u *url.URL, variable string) string {
	if given, ok := u.User.Password(); ok {
		return given
	}
	return os.Getenv(variable)
}

var suggestion = regexp.MustCompile(`highwater fence [a-z]+ TARGET\b`)

// Complete replaces the placeholder TARGET with the target, in the commands that a text suggests, unless the target may
// hold a secret.
func (t Target) Complete(text string) string {
	if t.text == "" || t.String() != t.text {
		return text
	}
	return suggestion.ReplaceAllStringFunc(text, func(command string) string {
		return strings.TrimSuffix(command, "TARGET") + shell.Quote(t.text)
	})
}

// Kind names the kind of target, for messages.
func (t Target) Kind() string { return t.kind.name }

// Status inspects the guard and counts its marks.
func (t Target) Status(ctx context.Context) (Report, error) {
	return use(ctx, t, func(g guard) (Report, error) { return g.status(ctx) })
}

// Verify inspects the guard without writing.
func (t Target) Verify(ctx context.Context) (Report, error) {
	return use(ctx, t, func(g guard) (Report, error) { return g.verify(ctx) })
}

// Floor returns the guard's highest mark, which callers take as a bound on every token that the store has seen. If no
// guard is installed, the error therefore advises against installing one: a new guard has no marks, and would give too
// low a result.
func (t Target) Floor(ctx context.Context) (lease.Token, error) {
	mark, err := use(ctx, t, func(g guard) (lease.Token, error) { return g.floor(ctx) })
	if errors.Is(err, t.kind.notInstalled) {
		err = hint.With(err, "name the guard that your applications write through, and check the current directory "+
			"if its path is relative; do not install one for this command, because it would have no marks; "+
			"if this is the right one, see docs/guards/recovery.md")
	}
	return mark, err
}

// Raise raises one resource's mark, or all marks if resource is empty, and returns how many changed.
func (t Target) Raise(ctx context.Context, resource string, to lease.Token) (int64, error) {
	return use(ctx, t, func(g guard) (int64, error) { return g.raise(ctx, resource, to) })
}

// Prune removes old marks.
func (t Target) Prune(ctx context.Context, p fence.Prune) (fence.Pruned, error) {
	if !supports[pruner](t) {
		return fence.Pruned{}, lease.BadRequest("TARGET", "must be postgres://…, mysql://… or sqlite:FILE to be pruned")
	}
	return use(ctx, t, func(g pruner) (fence.Pruned, error) { return g.prune(ctx, p) })
}

// Probe connects to the target for the conformance check. The caller closes the result.
func (t Target) Probe(ctx context.Context) (conform.Target, error) { return t.kind.probe(ctx, t.text) }

// Mark reads one resource's mark.
func (t Target) Mark(ctx context.Context, resource string) (m Mark, err error) {
	m.Resource = resource
	if supports[markReader](t) {
		return use(ctx, t, func(g markReader) (Mark, error) {
			m.Mark, m.StoredIn, err = g.mark(ctx, resource)
			return m, err
		})
	}
	probe, err := t.Probe(ctx)
	if err != nil {
		return m, err
	}
	about, err := probe.About(ctx)
	if err == nil {
		m.StoredIn = about.Marks
		m.Mark, err = probe.Mark(ctx, resource)
	}
	return m, errors.Join(err, probe.Close())
}
