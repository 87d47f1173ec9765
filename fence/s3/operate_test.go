package s3

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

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

// cancelOnRead is a transport that cancels the caller when it begins to read a body.
type cancelOnRead struct {
	io.ReadCloser
	cancel func()
}

func (c cancelOnRead) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := http.DefaultTransport.RoundTrip(r)
	if err == nil {
		resp.Body = cancelOnRead{resp.Body, c.cancel}
	}
	return resp, err
}

func (c cancelOnRead) Read(p []byte) (int, error) {
	c.cancel()
	return c.ReadCloser.Read(p)
}

// An errgroup cancels its context with the error of another goroutine, which net/http returns from Read.
func TestCauseOfAContextIsNotTakenForTheEndOfAnObject(t *testing.T) {
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
		w.Header().Set("Content-Length", "8")
		io.WriteString(w, "half")
		http.NewResponseController(w).Flush()
		<-r.Context().Done()
	}))
	defer service.Close()
	ctx, cancel := context.WithCancelCause(t.Context())
	transport := cancelOnRead{cancel: func() { cancel(io.EOF) }}
	client, err := minio.New(service.Listener.Addr().String(), &minio.Options{Region: "us-east-1", Transport: transport})
	if err != nil {
		t.Fatal(err)
	}
	if content, _, err := New(client, "billing", "").get(ctx, "a", 0); !errors.Is(err, context.Canceled) {
		t.Errorf("get returned %q, %v, want context.Canceled", content, err)
	}
}
