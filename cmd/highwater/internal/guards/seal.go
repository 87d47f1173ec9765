package guards

import (
	"cmp"
	"context"
	"net/url"
	"strings"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// Sealer validates the target, and returns a function that seals it with a writer's privileges. Each call opens its own
// connection, because the wait for a lease can outlast an idle connection.
func (t Target) Sealer(ctx context.Context) (fence.SealFunc, error) {
	return func(ctx context.Context) error {
		return errorOf(use(ctx, t, func(g guard) (any, error) { return nil, g.seal(ctx) }))
	}, t.kind.check(ctx, t.text)
}

// checkPassword refuses a URL whose password has an unencoded / or #. A driver takes the rest of such a password for
// the database, and quotes it in errors.
func checkPassword(target string) error {
	u, err := url.Parse(target)
	if err == nil && (u.Opaque != "" || strings.Contains(cmp.Or(u.RawPath, u.EscapedPath())+u.Fragment, "@")) {
		return hint.With(lease.BadRequest("TARGET", "must have the form %s://USER:PASSWORD@HOST:PORT/…", u.Scheme),
			"in a password, write @ : / ? # and %% as %%40 %%3A %%2F %%3F %%23 and %%25")
	}
	return nil
}
