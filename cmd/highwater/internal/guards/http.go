package guards

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/fence/fencehttp"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/printable"
	"github.com/highwater/highwater/internal/textfile"
	"github.com/highwater/highwater/lease"
)

// httpKind describes the kind of guarded store that is an HTTP service behind highwater fence proxy. Requests to the
// proxy use transport.
func httpKind(transport http.RoundTripper) kind {
	return kind{
		name: "an HTTP service", zero: httpGuard{},
		open: func(_ context.Context, target string) (guard, error) {
			return httpGuard{remote: httpRemote(target, transport)}, nil
		},
		check: func(_ context.Context, target string) (invalid error) {
			if u, err := url.Parse(target); err != nil || u.Host == "" || strings.Trim(u.Path, "/") != "" {
				invalid = lease.BadRequest("TARGET", "must be http://HOST:PORT or https://HOST:PORT, without a path")
			}
			return cmp.Or(checkPassword(target), invalid)
		},
		probe: func(_ context.Context, target string) (conform.Target, error) {
			return httpProbe{httpRemote(target, transport), transport}, nil
		},
	}
}

type httpGuard struct {
	connectionless
	remote fencehttp.Remote
}

func (g httpGuard) verify(ctx context.Context) (Report, error) { return g.status(ctx) }

func (g httpGuard) floor(ctx context.Context) (lease.Token, error) {
	return g.remote.Floor(ctx)
}

func (g httpGuard) raise(ctx context.Context, resource string, to lease.Token) (int64, error) {
	return asAdmin(g.remote, func(remote fencehttp.Remote) (int64, error) { return remote.Raise(ctx, resource, to) })
}

func (g httpGuard) above(ctx context.Context, limit lease.Token) ([]fence.NamedMark, error) {
	marks, err := asAdmin(g.remote, func(remote fencehttp.Remote) ([]fence.NamedMark, error) {
		return remote.Above(ctx, limit)
	})
	if errors.Is(err, &lease.Error{Code: lease.CodeNotFound}) {
		err = hint.With(errors.New("the proxy is too old"), "restart it with this version of highwater")
	}
	if err != nil {
		err = fmt.Errorf("%w: %w", errUnlisted, err)
	}
	return marks, err
}

func (g httpGuard) reset(ctx context.Context, r fence.Reset) ([]fence.NamedMark, error) {
	return asAdmin(g.remote, func(remote fencehttp.Remote) ([]fence.NamedMark, error) { return remote.Reset(ctx, r) })
}

// errUnlisted means that a proxy did not list its marks. The proxy may still report its highest mark.
var errUnlisted = errors.New("cannot list the marks")

// asAdmin runs an operation that needs the admin key.
func asAdmin[T any](remote fencehttp.Remote, do func(fencehttp.Remote) (T, error)) (result T, err error) {
	const remedy = "set HIGHWATER_FENCE_KEY to the content of admin.key in the proxy's --state-dir"
	if remote.Key == "" {
		return result, hint.With(errors.New("HIGHWATER_FENCE_KEY is not set"), remedy)
	}
	if result, err = do(remote); errors.Is(err, &lease.Error{Code: lease.CodeUnauthenticated}) {
		err = hint.With(err, remedy)
	}
	return result, err
}

// httpRemote returns the client of a proxy. It takes the admin key from the environment, because other users can read
// a command line.
func httpRemote(target string, transport http.RoundTripper) fencehttp.Remote {
	key := textfile.CleanSetting(os.Getenv("HIGHWATER_FENCE_KEY"))
	return fencehttp.Remote{URL: strings.TrimSuffix(target, "/"), Key: key, HTTP: &http.Client{Transport: transport}}
}

func (g httpGuard) status(ctx context.Context) (Report, error) {
	got, err := g.remote.Status(ctx)
	return Report{got.Level, got.Findings, got, func(w io.Writer) {
		for _, rule := range got.Rules {
			fmt.Fprintf(w, "rule: %s\n", printable.Line(rule))
		}
		fmt.Fprintf(w, "state: %s\n", got.State)
		printMarks(w, got.Marks, got.Highest, got.Least)
		printResets(w, got.Resets)
		fmt.Fprintf(w, "in flight: %d requests; resources in quarantine: %d\n", got.UnderWay, got.Quarantined)
		for _, resource := range got.QuarantinedResources {
			fmt.Fprintf(w, "in quarantine: %s\n", printable.Line(resource))
		}
		if got.AuthorityError != "" {
			fmt.Fprintf(w, "authority: the last confirmation failed: %s\n", printable.Line(got.AuthorityError))
		} else if got.AuthorityUnchecked {
			fmt.Fprintln(w, "authority: not checked yet; the proxy's first read of the cluster takes up to 10 s")
		} else if got.Authority {
			fmt.Fprintln(w, "authority: the cluster confirms each token")
		}
		if got.StartWaitMS > 0 {
			fmt.Fprintf(w, "just started: new tokens wait for another %d s\n", (got.StartWaitMS+999)/1000)
		}
		for _, limit := range slices.Sorted(maps.Keys(got.LimitsReached)) {
			fmt.Fprintf(w, "limit reached: %s, %d times\n", printable.Line(limit), got.LimitsReached[limit])
		}
	}}, err
}

// httpProbe lets the conformance check of fence verify read a proxy's marks, and send writes through the proxy. The
// user's --paths says which requests to send.
type httpProbe struct {
	remote            fencehttp.Remote
	http.RoundTripper // sends the test writes that --paths describes to the proxy
}

func (p httpProbe) About(ctx context.Context) (conform.About, error) {
	got, err := p.remote.Status(ctx)
	return conform.About{
		Server: "highwater fence proxy", Marks: "the proxy's file " + got.State, Level: got.Level, Findings: got.Findings,
		ConfirmsTokens: got.Authority,
	}, err
}

func (p httpProbe) Paths() []string { return nil }

func (p httpProbe) Write(context.Context, string, string, string, ...fence.Token) error {
	return errors.ErrUnsupported
}

func (p httpProbe) Seal(ctx context.Context, token fence.Token) error {
	return fencehttp.Seal(fence.WithToken(ctx, token), p.remote.HTTP, p.remote.URL)
}

func (p httpProbe) Read(context.Context, string) (string, error) { return "", errors.ErrUnsupported }

func (p httpProbe) Mark(ctx context.Context, resource string) (fence.Mark, error) {
	return p.remote.Mark(ctx, resource)
}

func (p httpProbe) Close() error { return nil }
