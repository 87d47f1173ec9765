package s3test

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"net/http"
	"time"

	"github.com/minio/minio-go/v7/pkg/signer"
)

const region = "us-east-1"

type hasher struct{ hash.Hash }

func (hasher) Close() {}

func checksum(data []byte) http.Header {
	sum := crc32.NewIEEE()
	sum.Write(data)
	return http.Header{"x-amz-checksum-crc32": {base64.StdEncoding.EncodeToString(sum.Sum(nil))}}
}

// Key is an access key and its secret.
type Key struct{ ID, Secret string }

// Encodings sign a request in each of the ways that tools send data.
var Encodings = map[string]func(k Key, r *http.Request, data []byte) *http.Request{
	"signed": func(k Key, r *http.Request, data []byte) *http.Request {
		r.Header.Set("X-Amz-Content-Sha256", fmt.Sprintf("%x", sha256.Sum256(data)))
		return signer.SignV4(*r, k.ID, k.Secret, "", region)
	},
	"unsigned": func(k Key, r *http.Request, _ []byte) *http.Request {
		r.Header.Set("X-Amz-Content-Sha256", "UNSIGNED-PAYLOAD")
		return signer.SignV4(*r, k.ID, k.Secret, "", region)
	},
	"presigned": func(k Key, r *http.Request, _ []byte) *http.Request {
		return signer.PreSignV4(*r, k.ID, k.Secret, "", region, 3600)
	},
	"signed chunks": func(k Key, r *http.Request, _ []byte) *http.Request {
		return signer.StreamingSignV4(r, k.ID, k.Secret, "", region, r.ContentLength, time.Now().UTC(), hasher{sha256.New()})
	},
	"signed chunks and trailer": func(k Key, r *http.Request, data []byte) *http.Request {
		r.Trailer = checksum(data)
		r = signer.StreamingSignV4(r, k.ID, k.Secret, "", region, r.ContentLength, time.Now().UTC(), hasher{sha256.New()})
		body, _ := io.ReadAll(r.Body)
		body = bytes.Replace(body, []byte("==\n\r\nx-amz-"), []byte("==\r\nx-amz-"), 1) // Versity refuses minio-go's extra newline
		r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
		r.Trailer = nil // the trailer is in the body
		return r
	},
	"unsigned chunks and trailer": unsignedChunks,
	"the same in HTTP's chunks": func(k Key, r *http.Request, data []byte) *http.Request {
		r = unsignedChunks(k, r, data)
		r.ContentLength = -1
		return r
	},
}

func unsignedChunks(k Key, r *http.Request, data []byte) *http.Request {
	r.Header.Set("X-Amz-Content-Sha256", "STREAMING-UNSIGNED-PAYLOAD-TRAILER")
	r = signer.SignV4Trailer(*r, k.ID, k.Secret, "", region, checksum(data))
	r.Trailer = nil // the trailer is in the body
	return r
}
