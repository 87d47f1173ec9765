package s3_test

import (
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/resettest"
	"github.com/highwater/highwater/fence/s3"
	"github.com/highwater/highwater/internal/testkit/s3test"
)

func TestResetLowersOnlyUnissuedMarks(t *testing.T) {
	server := s3test.Start(t)
	server.Bucket(t, bucket)
	store := s3.New(server.Client(t), bucket, "guarded")
	if err := store.Install(t.Context()); err != nil {
		t.Fatal(err)
	}
	resettest.Run(t, "s3://billing/guarded", []string{
		"AWS_ENDPOINT_URL_S3=http://" + server.Endpoint, "AWS_REGION=us-east-1", "AWS_EC2_METADATA_DISABLED=true",
		"AWS_ACCESS_KEY_ID=" + s3test.AccessKey, "AWS_SECRET_ACCESS_KEY=" + s3test.SecretKey,
	}, store.Seal)
}

func TestLostMarksAreReportedUntilRaised(t *testing.T) {
	server := s3test.Start(t)
	server.Bucket(t, bucket)
	for prefix, gone := range map[string]string{"least": "fence.json", "pointer": "mark/a"} {
		ctx, store := t.Context(), s3.New(server.Client(t), bucket, prefix)
		ok := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		ok(store.Install(ctx))
		ok(store.Write(fence.WithToken(ctx, fence.Token{Resource: "a", Number: 50}), "a", []byte("paid")))
		ok(server.Client(t).RemoveObject(ctx, bucket, prefix+"/"+gone, minio.RemoveObjectOptions{}))
		if s, err := store.Status(ctx); s.Level != fence.LevelNone && (err == nil || !strings.Contains(err.Error(),
			"lost its marks")) {
			t.Errorf("without %s: %+v, %v", gone, s, err)
		}
		ok(store.Install(ctx))
		if s, err := store.Status(ctx); err != nil || s.Level != fence.LevelNone {
			t.Errorf("without %s, reinstalled: %+v, %v", gone, s, err)
		}
		_, err := store.Raise(ctx, "", 51)
		ok(err)
		if s, err := store.Status(ctx); err != nil || s.Level != fence.LevelCooperative {
			t.Errorf("without %s, raised: %+v, %v", gone, s, err)
		}
	}
}
