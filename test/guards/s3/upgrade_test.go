package s3_test

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"testing"

	"github.com/minio/minio-go/v7"

	"github.com/highwater/highwater/fence/s3"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
	"github.com/highwater/highwater/test/internal/s3test"
)

type storedObject struct {
	Key, ContentType string
	Metadata         map[string]string
	Body             []byte
}

func TestStoredGuardOfAReleaseKeepsMarks(t *testing.T) { guardtest.EachRelease(t, upgradeFrom) }

func upgradeFrom(t *testing.T, commit string) {
	const target = "s3://billing/guarded"
	var objects []storedObject
	testkit.Must(t, json.Unmarshal(testbin.StoredFile(t, "s3", commit, func(binary string) []byte {
		server := s3test.Start(t)
		server.Bucket(t, bucket)
		guardtest.InstallWithMarks(t, binary, target, environment(server))
		return dumpBucket(t, server.Client(t))
	}), &objects))

	server := s3test.Start(t)
	server.Bucket(t, bucket)
	client := server.Client(t)
	for _, o := range objects {
		_, err := client.PutObject(t.Context(), bucket, o.Key, bytes.NewReader(o.Body), int64(len(o.Body)),
			minio.PutObjectOptions{ContentType: o.ContentType, UserMetadata: o.Metadata})
		testkit.Must(t, err)
	}
	store := s3.New(client, bucket, "guarded")
	guardtest.CheckUpgrade(t, target, environment(server),
		func(ctx context.Context, resource string) error { return store.Write(ctx, resource, []byte("paid")) })
}

func dumpBucket(t *testing.T, client *minio.Client) []byte {
	var objects []storedObject
	for listed := range client.ListObjects(t.Context(), bucket, minio.ListObjectsOptions{Recursive: true}) {
		testkit.Must(t, listed.Err)
		content, info, _, err := minio.Core{Client: client}.GetObject(t.Context(), bucket, listed.Key, minio.GetObjectOptions{})
		testkit.Must(t, err)
		body, err := io.ReadAll(content)
		content.Close()
		testkit.Must(t, err)
		objects = append(objects, storedObject{listed.Key, info.ContentType, info.UserMetadata, body})
	}
	dump, err := json.Marshal(objects)
	testkit.Must(t, err)
	return dump
}
