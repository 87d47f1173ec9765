package s3

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/minio/minio-go/v7"
)

// putAttempts bounds the attempts at one PUT. With backoff they span 6 to 13 seconds, because some services allow
// only one write a second to a key.
const putAttempts = 7

// backoff waits after a failed attempt, counted from 1.
func backoff(ctx context.Context, attempt int) error {
	wait := 50 * time.Millisecond << attempt
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(wait + rand.N(wait)):
		return nil
	}
}

// permanent reports whether the service rejected a request and would reject a retry too.
func permanent(err error) bool {
	e := minio.ToErrorResponse(err)
	if e.Code == "RequestTimeout" || e.StatusCode == http.StatusRequestTimeout || throttled(err) {
		return false
	}
	return e.StatusCode/100 == 4 || e.StatusCode == http.StatusNotImplemented
}

// throttled reports whether a rate limit kept a request from being applied.
func throttled(err error) bool {
	return minio.ToErrorResponse(err).StatusCode == http.StatusTooManyRequests
}

// noSuchKey reports whether the store itself said, in an XML body, that an object does not exist. minio-go gives the
// same code to any other 404, such as that of an ingress without a route to the store.
func noSuchKey(err error) bool {
	e := minio.ToErrorResponse(err)
	return e.Code == "NoSuchKey" && e.XMLName.Local == "Error"
}

// explain improves the message of an S3 error. To AccessDenied it adds the permission that is required. It replaces a
// NoSuchKey that minio-go has made up for a 404 from something other than the store. The result is still a
// minio.ErrorResponse, because callers use minio.ToErrorResponse, which does not unwrap errors.
func (s *Store) explain(err error, key, permission string) error {
	e := minio.ToErrorResponse(err)
	switch {
	case e.Code == "AccessDenied":
		e.Message = fmt.Sprintf("%s: %s (requires %s)", s.url(key), e.Error(), permission)
	case e.Code == "NoSuchKey" && !noSuchKey(err):
		e.Code = "404 Not Found"
		e.Message = s.url(key) + ": got a 404 that is not an S3 error; check the endpoint, and any proxy in front of it"
	default:
		return err
	}
	return e
}

func (s *Store) url(key string) string { return "s3://" + s.bucket + "/" + s.prefix + key }

func (s *Store) remove(ctx context.Context, key string) error {
	err := s.client.RemoveObject(ctx, s.bucket, s.prefix+key, minio.RemoveObjectOptions{})
	return s.explain(err, key, "s3:DeleteObject")
}

// put writes an object if it has the given ETag or, for an empty ETag, does not exist. errLostRace means that the
// condition failed (412) or that another request interfered (409); it does not imply that the object exists.
func (s *Store) put(ctx context.Context, key string, content io.Reader, size int, etag string) error {
	// Disable multipart uploads, because the condition applies only to a single request.
	options := minio.PutObjectOptions{DisableMultipart: true, ContentType: "application/octet-stream"}
	if etag == "" {
		options.SetMatchETagExcept("*")
	} else {
		options.SetMatchETag(etag)
	}
	_, err := s.client.PutObject(ctx, s.bucket, s.prefix+key, content, int64(size), options)
	switch status := minio.ToErrorResponse(err).StatusCode; {
	case err == nil:
		return nil
	case status == http.StatusPreconditionFailed, status == http.StatusConflict,
		status == http.StatusNotFound && etag != "" && minio.ToErrorResponse(err).Code == "NoSuchKey":
		return errLostRace
	}
	return s.explain(err, key, "s3:PutObject")
}

// get returns an object and its ETag, which is empty if the object does not exist. limit is the largest size in bytes,
// or 0 for any.
func (s *Store) get(ctx context.Context, key string, limit int64) ([]byte, string, error) {
	// Use minio.Core, which sends a single request, so that the content and the ETag are of the same version.
	object, info, _, err := minio.Core{Client: s.client}.GetObject(ctx, s.bucket, s.prefix+key, minio.GetObjectOptions{})
	if err != nil {
		if noSuchKey(err) {
			return nil, "", nil
		}
		return nil, "", s.explain(err, key, "s3:GetObject, and s3:ListBucket if the key is missing")
	}
	defer object.Close()
	if limit > 0 && info.Size > limit {
		return nil, "", fmt.Errorf("corrupt mark %s: %d bytes is too large", s.url(key), info.Size)
	}
	content, err := io.ReadAll(object)
	// If ctx has ended, ignore the result of the read. net/http then fails the read with the context's cause, and if
	// that is io.EOF, truncated content would look complete.
	if ctx.Err() != nil {
		return nil, "", ctx.Err()
	}
	return content, info.ETag, err
}
