package s3_test

import (
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/s3"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
	"github.com/highwater/highwater/test/internal/s3test"
)

func TestResetLowersOnlyUnissuedMarks(t *testing.T) {
	server := s3test.Start(t)
	server.Bucket(t, bucket)
	store := s3.New(server.Client(t), bucket, "guarded")
	if err := store.Install(t.Context()); err != nil {
		t.Fatal(err)
	}
	guardtest.CheckReset(t, "s3://billing/guarded", environment(server), store.Seal)
}

func TestLostMarksAreReportedUntilRaised(t *testing.T) {
	server := s3test.Start(t)
	server.Bucket(t, bucket)
	for prefix, gone := range map[string]string{"least": "fence.json", "pointer": "mark/a"} {
		ctx, store := t.Context(), s3.New(server.Client(t), bucket, prefix)
		must(t, store.Install(ctx))
		must(t, store.Write(fence.WithToken(ctx, fence.Token{Resource: "a", Number: 50}), "a", []byte("paid")))
		must(t, server.Client(t).RemoveObject(ctx, bucket, prefix+"/"+gone, minio.RemoveObjectOptions{}))
		if s, err := store.Status(ctx); s.Level != fence.LevelNone && (err == nil || !strings.Contains(err.Error(),
			"lost its marks")) {
			t.Errorf("without %s: %+v, %v", gone, s, err)
		}
		must(t, store.Install(ctx))
		if s, err := store.Status(ctx); err != nil || s.Level != fence.LevelNone {
			t.Errorf("without %s, reinstalled: %+v, %v", gone, s, err)
		}
		_, err := store.Raise(ctx, "", 51)
		must(t, err)
		if s, err := store.Status(ctx); err != nil || s.Level != fence.LevelCooperative {
			t.Errorf("without %s, raised: %+v, %v", gone, s, err)
		}
	}
}
