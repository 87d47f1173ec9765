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
	name: "an S3 bucket",
	install: func(ctx context.Context, target string, _ InstallOptions) (Report, error) {
		if _, err := onS3(ctx, target, func(s *s3.Store) (any, error) { return nil, s.Install(ctx) }); err != nil {
			return Report{}, err
		}
		return s3Report(ctx, target)
	},
	status: s3Report,
	verify: s3Report,
	floor: func(ctx context.Context, target string) (lease.Token, error) {
		state, err := s3Status(ctx, target)
		return state.Highest, err
	},
	raise: func(ctx context.Context, target, resource string, to lease.Token) (int64, error) {
		return onS3(ctx, target, func(s *s3.Store) (int64, error) { return s.Raise(ctx, resource, to) })
	},
	above: func(ctx context.Context, target string, limit lease.Token) ([]fence.NamedMark, error) {
		return onS3(ctx, target, func(s *s3.Store) ([]fence.NamedMark, error) { return s.Above(ctx, limit) })
	},
	reset: func(ctx context.Context, target string, r fence.Reset) ([]fence.NamedMark, error) {
		return onS3(ctx, target, func(s *s3.Store) ([]fence.NamedMark, error) { return s.Reset(ctx, r) })
	},
	mark: func(ctx context.Context, target, resource string) (mark fence.Mark, where string, err error) {
		mark, err = onS3(ctx, target, func(s *s3.Store) (fence.Mark, error) {
			if _, err := s3.Probe(ctx, s); err != nil { // fails if there is no guard
				return fence.Mark{}, err
			}
			where = "object " + s.MarkURL(resource)
			return s.Mark(ctx, resource)
		})
		return mark, where, err
	},
	probe: func(ctx context.Context, target string) (conform.Target, error) {
		return onS3(ctx, target, func(s *s3.Store) (conform.Target, error) { return s3.Probe(ctx, s) })
	},
}

// onS3 calls do with a target's store.
func onS3[T any](ctx context.Context, target string, do func(*s3.Store) (T, error)) (none T, err error) {
	store, err := s3Store(ctx, target)
	if err != nil {
		return none, err
	}
	return do(store)
}

func s3Status(ctx context.Context, target string) (s3.State, error) {
	return onS3(ctx, target, func(s *s3.Store) (s3.State, error) { return s.Status(ctx) })
}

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

func s3Report(ctx context.Context, target string) (Report, error) {
	got, err := s3Status(ctx, target)
	return Report{got.Level, got.Findings, got, func(w io.Writer) {
		fmt.Fprintf(w, "s3://%s/%s is guarded\n", got.Bucket, got.Prefix)
		printMarks(w, got.Marks, got.Highest, got.Least)
		printResets(w, got.Resets)
	}}, err
}
