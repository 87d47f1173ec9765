package s3_test

import (
	"context"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"

	"github.com/highwater/highwater/fence/s3"
	"github.com/highwater/highwater/internal/testkit/cost"
	"github.com/highwater/highwater/test/internal/s3test"
)

// BenchmarkCostS3 compares a guarded write with a plain one.
func BenchmarkCostS3(b *testing.B) {
	server := s3test.Start(b)
	server.Bucket(b, bucket)
	c := server.Client(b)
	s := s3.New(c, bucket, "guarded")
	if err := s.Install(b.Context()); err != nil {
		b.Fatal(err)
	}
	ctx := with(42, "b")
	cost.Compare(b, 1, func() error {
		return putPlain(b.Context(), c)
	}, func() error {
		return s.Write(ctx, invoice, []byte("107"))
	})
}

func putPlain(ctx context.Context, c *minio.Client) error {
	_, err := c.PutObject(ctx, bucket, "plain", strings.NewReader("107"), 3, minio.PutObjectOptions{DisableMultipart: true})
	return err
}
