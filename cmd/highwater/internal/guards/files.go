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
	name: "a directory",
	install: func(ctx context.Context, target string, _ InstallOptions) (Report, error) {
		dir, err := filesDir(target)
		if err == nil {
			err = files.Install(dir)
		}
		if err != nil {
			return Report{}, err
		}
		return filesReport(ctx, target)
	},
	status: filesReport,
	verify: filesReport,
	floor: func(_ context.Context, target string) (lease.Token, error) {
		return onFiles(target, (*files.Dir).Floor)
	},
	raise: func(ctx context.Context, target, resource string, to lease.Token) (int64, error) {
		dir, err := filesDir(target)
		if err != nil {
			return 0, err
		}
		d, err := files.Open(dir)
		if lost := err != files.ErrNotInstalled && errors.Is(err, files.ErrNotInstalled); err != nil && !lost {
			return 0, err
		}
		return d.Raise(ctx, resource, to)
	},
	above: func(_ context.Context, target string, limit lease.Token) ([]fence.NamedMark, error) {
		return onFiles(target, func(d *files.Dir) ([]fence.NamedMark, error) { return d.Above(limit) })
	},
	reset: func(ctx context.Context, target string, r fence.Reset) ([]fence.NamedMark, error) {
		return onFiles(target, func(d *files.Dir) ([]fence.NamedMark, error) { return d.Reset(ctx, r) })
	},
	mark: func(_ context.Context, target, resource string) (mark fence.Mark, where string, err error) {
		mark, err = onFiles(target, func(d *files.Dir) (fence.Mark, error) {
			where = "file " + d.MarkFile(resource)
			return d.Mark(resource)
		})
		return mark, where, err
	},
	probe: func(_ context.Context, target string) (conform.Target, error) {
		dir, err := filesDir(target)
		if err != nil {
			return nil, err
		}
		return files.Probe(dir)
	},
}

func filesSealer(target string) (fence.SealFunc, error) {
	_, err := filesDir(target)
	return sealWith(target, onFiles, func(ctx context.Context, d *files.Dir) error { return d.Seal(ctx) }), err
}

// onFiles calls do with a target's directory.
func onFiles[T any](target string, do func(*files.Dir) (T, error)) (none T, err error) {
	dir, err := filesDir(target)
	if err != nil {
		return none, err
	}
	d, err := files.Open(dir)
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

func filesReport(_ context.Context, target string) (Report, error) {
	dir, err := filesDir(target)
	if err != nil {
		return Report{}, err
	}
	got, err := files.Status(dir)
	return Report{got.Level, got.Findings, got, func(w io.Writer) {
		fmt.Fprintf(w, "%s is guarded\n", printable.Line(got.Directory))
		printMarks(w, got.Marks, got.Highest, got.Least)
		printResets(w, got.Resets)
	}}, err
}
