package guards

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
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

// httpKind is a running highwater fence proxy.
var httpKind = kind{
	name:   "an HTTP service",
	status: httpReport,
	verify: httpReport,
	floor:  func(ctx context.Context, target string) (lease.Token, error) { return httpRemote(target).Floor(ctx) },
	raise: func(ctx context.Context, target, resource string, to lease.Token) (int64, error) {
		return asAdmin(target, func(remote fencehttp.Remote) (int64, error) { return remote.Raise(ctx, resource, to) })
	},
	above: func(ctx context.Context, target string, limit lease.Token) ([]fence.NamedMark, error) {
		marks, err := asAdmin(target, func(remote fencehttp.Remote) ([]fence.NamedMark, error) {
			return remote.Above(ctx, limit)
		})
		if errors.Is(err, &lease.Error{Code: lease.CodeNotFound}) {
			err = hint.With(errors.New("the proxy is too old"), "restart it with this version of highwater")
		}
		if err != nil {
			err = fmt.Errorf("%w: %w", errUnlisted, err)
		}
		return marks, err
	},
	reset: func(ctx context.Context, target string, r fence.Reset) ([]fence.NamedMark, error) {
		return asAdmin(target, func(remote fencehttp.Remote) ([]fence.NamedMark, error) { return remote.Reset(ctx, r) })
	},
	probe: func(_ context.Context, target string) (conform.Target, error) {
		return httpGuard{httpRemote(target)}, nil
	},
}

// errUnlisted means that a proxy did not list its marks. It may still report the highest one.
var errUnlisted = errors.New("cannot list the marks")

// asAdmin runs an operation that needs the admin key.
func asAdmin[T any](target string, do func(fencehttp.Remote) (T, error)) (result T, err error) {
	const remedy = "set HIGHWATER_FENCE_KEY to the content of admin.key in the proxy's --state-dir"
	remote := httpRemote(target)
	if remote.Key == "" {
		return result, hint.With(errors.New("HIGHWATER_FENCE_KEY is not set"), remedy)
	}
	if result, err = do(remote); errors.Is(err, &lease.Error{Code: lease.CodeUnauthenticated}) {
		err = hint.With(err, remedy)
	}
	return result, err
}

// httpRemote takes the admin key from the environment, because other users can read a command line.
func httpRemote(target string) fencehttp.Remote {
	key := textfile.CleanSetting(os.Getenv("HIGHWATER_FENCE_KEY"))
	return fencehttp.Remote{URL: strings.TrimSuffix(target, "/"), Key: key}
}

func httpReport(ctx context.Context, target string) (Report, error) {
	got, err := httpRemote(target).Status(ctx)
	return Report{got.Level, got.Findings, got, func(w io.Writer) {
		for _, rule := range got.Rules {
			fmt.Fprintf(w, "rule: %s\n", printable.Line(rule))
		}
		fmt.Fprintf(w, "state: %s\n", got.State)
		printMarks(w, got.Marks, got.Highest, got.Least)
		printResets(w, got.Resets)
		fmt.Fprintf(w, "in flight: %d requests; resources in quarantine: %d\n", got.UnderWay, got.Quarantined)
		for _, limit := range slices.Sorted(maps.Keys(got.LimitsReached)) {
			fmt.Fprintf(w, "limit reached: %s, %d times\n", printable.Line(limit), got.LimitsReached[limit])
		}
	}}, err
}

// httpGuard gives the conformance check a proxy's marks. The write paths come from --paths.
type httpGuard struct{ remote fencehttp.Remote }

func (g httpGuard) About(ctx context.Context) (conform.About, error) {
	got, err := g.remote.Status(ctx)
	return conform.About{
		Server: "highwater fence proxy", Marks: "the proxy's file " + got.State, Level: got.Level, Findings: got.Findings,
	}, err
}

func (g httpGuard) Paths() []string { return nil }

func (g httpGuard) Write(context.Context, string, string, string, ...fence.Token) error {
	return errors.ErrUnsupported
}

func (g httpGuard) Seal(ctx context.Context, token fence.Token) error {
	return fencehttp.Seal(fence.WithToken(ctx, token), http.DefaultClient, g.remote.URL)
}

func (g httpGuard) Read(context.Context, string) (string, error) { return "", errors.ErrUnsupported }

func (g httpGuard) Mark(ctx context.Context, resource string) (fence.Mark, error) {
	return g.remote.Mark(ctx, resource)
}

func (g httpGuard) Close() error { return nil }
