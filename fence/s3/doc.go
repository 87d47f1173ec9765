// Package s3 rejects late writes to an S3-compatible bucket, for writers that use [Store].
//
// If-Match alone cannot order writers: a late writer can fetch the new ETag, and equal content has an equal ETag.
// So each resource has a pointer object that holds its mark, the key of its content, and a random nonce. A writer
// reads the pointer, compares tokens, uploads under a new key, and replaces the pointer with If-Match. If another
// writer got there first, it starts over. Readers follow the pointer.
//
// The pointer also names the holder. Each write reads fence.json too, and ends by deleting the old content. An old
// holder that keeps writing could win every race against a successor that is further from the service. So a successor
// that loses a race announces its token in fence.json, which rejects the old holder's next write.
//
// The guard is cooperative: tokens are compared in the writer, and no bucket policy can require that. The service
// must support If-Match and If-None-Match on PUT, which [Store.Install] tests.
package s3
