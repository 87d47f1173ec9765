package s3

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"
)

// cancellingService returns a page that is empty but not the last, as S3 may, and cancels the caller meanwhile.
type cancellingService context.CancelFunc

func (cancel cancellingService) RoundTrip(*http.Request) (*http.Response, error) {
	cancel()
	const page = `<ListBucketResult><IsTruncated>true</IsTruncated>` +
		`<NextContinuationToken>2</NextContinuationToken></ListBucketResult>`
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(page))}, nil
}

func TestListingThatIsCancelledBetweenPagesFails(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	client, err := minio.New("127.0.0.1", &minio.Options{Region: "us-east-1", Transport: cancellingService(cancel)})
	if err != nil {
		t.Fatal(err)
	}
	err = New(client, "billing", "").list(ctx, markPrefix, func(string) error { return nil })
	if !errors.Is(err, context.Canceled) {
		t.Errorf("list returned %v, want context.Canceled", err)
	}
}
