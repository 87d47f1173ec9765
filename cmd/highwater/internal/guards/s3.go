package guards

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/fence/s3"
	"github.com/highwater/highwater/lease"
)

var s3Kind = kind{
	name: "an S3 bucket", zero: s3Guard{},
	notInstalled: s3.ErrNotInstalled,
	open: func(ctx context.Context, target string) (guard, error) {
		store, err := s3Store(ctx, target)
		return s3Guard{store: store}, err
	},
	check: func(ctx context.Context, target string) error { return errorOf(s3Store(ctx, target)) },
	probe: func(ctx context.Context, target string) (conform.Target, error) {
		store, err := s3Store(ctx, target)
		if err != nil {
			return nil, err
		}
		return s3.Probe(ctx, store)
	},
}

type s3Guard struct {
	connectionless
	store *s3.Store
}

func (g s3Guard) install(ctx context.Context, _ InstallOptions) (Installation, error) {
	if err := g.store.Install(ctx); err != nil {
		return Installation{}, err
	}
	return withoutTable(g.status(ctx))
}

func (g s3Guard) status(ctx context.Context) (Report, error) {
	got, err := g.store.Status(ctx)
	return Report{got.Level, got.Findings, got, func(w io.Writer) {
		fmt.Fprintf(w, "s3://%s/%s is guarded\n", got.Bucket, got.Prefix)
		printMarks(w, got.Marks, got.Highest, got.Least)
		printResets(w, got.Resets)
	}}, err
}

func (g s3Guard) verify(ctx context.Context) (Report, error) { return g.status(ctx) }

func (g s3Guard) floor(ctx context.Context) (lease.Token, error) {
	state, err := g.store.Status(ctx)
	return state.Highest, err
}

func (g s3Guard) raise(ctx context.Context, resource string, to lease.Token) (int64, error) {
	return g.store.Raise(ctx, resource, to)
}

func (g s3Guard) above(ctx context.Context, limit lease.Token) ([]fence.NamedMark, error) {
	return g.store.Above(ctx, limit)
}

func (g s3Guard) reset(ctx context.Context, r fence.Reset) ([]fence.NamedMark, error) {
	return g.store.Reset(ctx, r)
}

func (g s3Guard) mark(ctx context.Context, resource string) (fence.Mark, string, error) {
	if _, err := s3.Probe(ctx, g.store); err != nil { // fails if there is no guard
		return fence.Mark{}, "", err
	}
	mark, err := g.store.Mark(ctx, resource)
	return mark, "object " + g.store.MarkURL(resource), err
}

func (g s3Guard) seal(ctx context.Context) error { return g.store.Seal(ctx) }

// s3Store parses s3://BUCKET/PREFIX.
func s3Store(ctx context.Context, target string) (*s3.Store, error) {
	bucket, prefix, _ := strings.Cut(strings.TrimPrefix(target, "s3://"), "/")
	if !strings.HasPrefix(target, "s3://") || bucket == "" {
		return nil, lease.BadRequest("TARGET", "must be s3://BUCKET/PREFIX")
	}
	client, err := s3Client(ctx, nil)
	if err != nil {
		return nil, err
	}
	return s3.New(client, bucket, prefix), nil
}
