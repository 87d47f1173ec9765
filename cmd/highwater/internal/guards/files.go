//go:build unix

package guards

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"strings"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/fence/files"
	"github.com/highwater/highwater/internal/printable"
	"github.com/highwater/highwater/lease"
)

var filesKind = kind{
	name: "a directory", zero: filesGuard{},
	notInstalled: files.ErrNotInstalled,
	open: func(_ context.Context, target string) (guard, error) {
		dir, err := filesDir(target)
		return filesGuard{dir: dir}, err
	},
	check: func(_ context.Context, target string) error { return errorOf(filesDir(target)) },
	probe: func(_ context.Context, target string) (conform.Target, error) {
		dir, err := filesDir(target)
		if err != nil {
			return nil, err
		}
		return files.Probe(dir)
	},
}

// filesGuard holds only the path, because some commands work on a directory that files.Open refuses.
type filesGuard struct {
	connectionless
	dir string
}

func (g filesGuard) install(ctx context.Context, _ InstallOptions) (Installation, error) {
	if err := files.Install(g.dir); err != nil {
		return Installation{}, err
	}
	return withoutTable(g.status(ctx))
}

func (g filesGuard) status(context.Context) (Report, error) {
	got, err := files.Status(g.dir)
	return Report{got.Level, got.Findings, got, func(w io.Writer) {
		fmt.Fprintf(w, "%s is guarded\n", printable.Line(got.Directory))
		printMarks(w, got.Marks, got.Highest, got.Least)
		printResets(w, got.Resets)
	}}, err
}

func (g filesGuard) verify(ctx context.Context) (Report, error) { return g.status(ctx) }

func (g filesGuard) floor(context.Context) (lease.Token, error) { return inDir(g, (*files.Dir).Floor) }

func (g filesGuard) raise(ctx context.Context, resource string, to lease.Token) (int64, error) {
	d, err := files.Open(g.dir)
	if lost := err != files.ErrNotInstalled && errors.Is(err, files.ErrNotInstalled); err != nil && !lost {
		return 0, err
	}
	return d.Raise(ctx, resource, to)
}

func (g filesGuard) above(_ context.Context, limit lease.Token) ([]fence.NamedMark, error) {
	return inDir(g, func(d *files.Dir) ([]fence.NamedMark, error) { return d.Above(limit) })
}

func (g filesGuard) reset(ctx context.Context, r fence.Reset) ([]fence.NamedMark, error) {
	return inDir(g, func(d *files.Dir) ([]fence.NamedMark, error) { return d.Reset(ctx, r) })
}

func (g filesGuard) mark(_ context.Context, resource string) (mark fence.Mark, where string, err error) {
	mark, err = inDir(g, func(d *files.Dir) (fence.Mark, error) {
		where = "file " + d.MarkFile(resource)
		return d.Mark(resource)
	})
	return mark, where, err
}

func (g filesGuard) seal(ctx context.Context) error {
	return errorOf(inDir(g, func(d *files.Dir) (any, error) { return nil, d.Seal(ctx) }))
}

// inDir calls do if the directory has an intact guard.
func inDir[T any](g filesGuard, do func(*files.Dir) (T, error)) (none T, err error) {
	d, err := files.Open(g.dir)
	if err != nil {
		return none, err
	}
	return do(d)
}

// filesDir parses file:DIR or file:///DIR.
func filesDir(target string) (string, error) {
	if path, ok := strings.CutPrefix(target, "file:///"); ok {
		return url.PathUnescape("/" + path)
	}
	dir := strings.TrimPrefix(target, "file:")
	if dir == "" || strings.HasPrefix(dir, "//") {
		return "", lease.BadRequest("TARGET", "must be file:DIR, with the path of a directory")
	}
	return dir, nil
}
