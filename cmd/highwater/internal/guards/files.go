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
	install: func(_ context.Context, target string, _ InstallOptions) (Report, error) {
		dir, err := filesDir(target)
		if err != nil {
			return Report{}, err
		}
		if err := files.Install(dir); err != nil {
			return Report{}, err
		}
		return filesReport(target)
	},
	status: func(_ context.Context, target string) (Report, error) { return filesReport(target) },
	verify: func(_ context.Context, target string) (Report, error) { return filesReport(target) },
	floor: func(_ context.Context, target string) (lease.Token, error) {
		d, err := filesOpen(target)
		if err != nil {
			return 0, err
		}
		return d.Floor()
	},
	raise: func(ctx context.Context, target, resource string, to lease.Token) (int64, error) {
		d, err := filesOpen(target)
		if lost := err != files.ErrNotInstalled && errors.Is(err, files.ErrNotInstalled); err != nil && !lost {
			return 0, err
		}
		return d.Raise(ctx, resource, to)
	},
	above: func(_ context.Context, target string, limit lease.Token) ([]fence.NamedMark, error) {
		d, err := filesOpen(target)
		if err != nil {
			return nil, err
		}
		return d.Above(limit)
	},
	reset: func(ctx context.Context, target string, r fence.Reset) ([]fence.NamedMark, error) {
		d, err := filesOpen(target)
		if err != nil {
			return nil, err
		}
		return d.Reset(ctx, r)
	},
	mark: func(_ context.Context, target, resource string) (fence.Mark, string, error) {
		d, err := filesOpen(target)
		if err != nil {
			return fence.Mark{}, "", err
		}
		mark, err := d.Mark(resource)
		return mark, "file " + d.MarkFile(resource), err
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
	dir, err := filesDir(target)
	return func(ctx context.Context) error {
		d, err := files.Open(dir)
		if err != nil {
			return err
		}
		return d.Seal(ctx)
	}, err
}

func filesOpen(target string) (*files.Dir, error) {
	dir, err := filesDir(target)
	if err != nil {
		return nil, err
	}
	return files.Open(dir)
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

func filesReport(target string) (Report, error) {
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
