package s3_test

import (
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/highwater/highwater/fence/s3"
)

// mockBucket is an in-memory bucket that returns the errors of managed services on demand.
type mockBucket struct {
	objects map[string][]byte
	// fail returns the status that a request fails with, or 0.
	fail func(method, key string) int
	// errorPage, unless it is nil, replaces the XML body of an error.
	errorPage []byte
	// checksEarly makes a PUT check its condition before it reads the body, and not again.
	checksEarly bool
	mu          sync.Mutex
}

var errorCodes = map[int]string{
	403: "AccessDenied", 404: "NoSuchKey", 408: "RequestTimeout", 409: "ConditionalRequestConflict",
	412: "PreconditionFailed", 429: "TooManyRequests", 500: "InternalError", 503: "SlowDown",
}

func (b *mockBucket) RoundTrip(r *http.Request) (_ *http.Response, err error) {
	w, key := httptest.NewRecorder(), r.URL.Path
	b.mu.Lock()
	content, exists := b.objects[key]
	b.mu.Unlock()
	var body []byte
	if r.Body != nil {
		body, err = io.ReadAll(r.Body)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.checksEarly {
		content, exists = b.objects[key]
	}
	etag := fmt.Sprintf(`"%x"`, sha256.Sum256(content))
	status := b.fail(r.Method, key)
	switch match := r.Header.Get("If-Match"); {
	case status != 0:
	case match != "" && match != etag, exists && r.Header.Get("If-None-Match") != "":
		status = http.StatusPreconditionFailed
	case r.Method == http.MethodPut:
		b.objects[key] = body
	case r.Method == http.MethodDelete:
		delete(b.objects, key)
		w.WriteHeader(http.StatusNoContent)
	case !exists:
		status = http.StatusNotFound
	default:
		w.Header().Set("ETag", etag)
		w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
		w.Write(content)
	}
	if status != 0 {
		w.WriteHeader(status)
		if b.errorPage != nil {
			w.Write(b.errorPage)
			return w.Result(), err
		}
		fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%[1]s</Message></Error>", errorCodes[status])
	}
	return w.Result(), err
}

// failNext fails the next n requests with this method whose key contains part.
func (b *mockBucket) failNext(n int, method, part string, status int) {
	b.fail = func(m, key string) int {
		if n == 0 || m != method || !strings.Contains(key, part) {
			return 0
		}
		n--
		return status
	}
}

// onMock runs test on an empty bucket, with a fake clock.
func onMock(t *testing.T, test func(*testing.T, *s3.Store, *mockBucket)) {
	synctest.Test(t, func(t *testing.T) {
		b := &mockBucket{objects: map[string][]byte{}, fail: func(string, string) int { return 0 }}
		client, err := minio.New("s3.invalid", &minio.Options{Region: "us-east-1", Secure: true, Transport: b})
		must(t, err)
		test(t, s3.New(client, bucket, "guarded"), b)
	})
}

func TestFailedPutsLoseNoContent(t *testing.T) {
	for _, part := range []string{"data", "mark"} {
		for _, status := range []int{408, 409, 412, 429, 500, 503} {
			t.Run(fmt.Sprint(part, status), func(t *testing.T) {
				onMock(t, func(t *testing.T, s *s3.Store, b *mockBucket) {
					must(t, s.Install(t.Context()))
					must(t, s.Write(with(41, "a"), invoice, []byte("old")))
					b.failNext(3, "PUT", part, status)
					must(t, s.Write(with(42, "b"), invoice, []byte("retried")))
					want(t, s, "retried", 42)

					b.failNext(1000, "PUT", part, status)
					if err := s.Write(with(42, "b"), invoice, []byte("never stored")); err == nil {
						t.Error("the write reported success")
					}
					want(t, s, "retried", 42)
				})
			})
		}
	}
}

func TestNotFoundFromAnIngressIsAnError(t *testing.T) {
	for _, page := range []string{"", "404 page not found", "<html><body>Not Found</body></html>"} {
		onMock(t, func(t *testing.T, s *s3.Store, b *mockBucket) {
			must(t, s.Install(t.Context()))
			must(t, s.Write(with(41, "a"), invoice, []byte("old")))
			b.errorPage = []byte(page)
			const message = "not an S3 error"
			for _, part := range []string{"mark", "data"} {
				b.failNext(1, "GET", part, 404)
				if got, err := s.Read(t.Context(), invoice); !strings.Contains(fmt.Sprint(err), message) {
					t.Errorf("with the page %q for the %s, Read = %q, %v; want %q", page, part, got, err, message)
				}
			}
			want(t, s, "old", 41)
		})
	}
}

func TestInstallRefusesAStoreThatChecksBeforeItReadsTheBody(t *testing.T) {
	const firstOverlapping = 5 // among the PUTs of an install
	for failures, want := range map[int]string{0: "accepts two overlapping", 1: "accepts two overlapping", 1000: "cannot test"} {
		onMock(t, func(t *testing.T, s *s3.Store, b *mockBucket) {
			puts := 0
			b.checksEarly, b.fail = true, func(method, _ string) int {
				if method != "PUT" {
					return 0
				}
				puts++
				if puts >= firstOverlapping && puts < firstOverlapping+failures {
					return 500
				}
				return 0
			}
			if err := s.Install(t.Context()); !strings.Contains(fmt.Sprint(err), want) || len(b.objects) != 0 {
				t.Errorf("with %d failed PUTs, Install returned %v and left %d objects; want %q and none",
					failures, err, len(b.objects), want)
			}
		})
	}
}

func TestOneWriteASecondPerKey(t *testing.T) {
	onMock(t, func(t *testing.T, s *s3.Store, b *mockBucket) {
		written := map[string]time.Time{}
		b.fail = func(method, key string) int {
			if method == "PUT" {
				if time.Since(written[key]) < time.Second {
					return 429
				}
				written[key] = time.Now()
			}
			return 0
		}
		must(t, s.Install(t.Context()))
		must(t, s.Seal(with(41, "a")))
		must(t, s.Write(with(41, "a"), invoice, []byte("a")))
		_, err := s.Raise(t.Context(), invoice, 50)
		must(t, err)
		want(t, s, "a", 50)
	})
}

func TestFailedInstallNamesCauseAndLeftovers(t *testing.T) {
	for _, c := range []struct {
		method     string
		onExisting bool
		status     int
		cause      string
		left       int
	}{
		{"PUT", false, 403, "s3:PutObject", 0},
		{"PUT", true, 429, "TooManyRequests", 0},
		{"PUT", true, 500, "InternalError", 0},
		{"PUT", true, 412, "rejects If-Match", 0},
		{"GET", true, 403, "s3:GetObject", 0},
		{"GET", false, 403, "s3:ListBucket", 0},
		{"DELETE", true, 403, "s3:DeleteObject", 1},
	} {
		onMock(t, func(t *testing.T, s *s3.Store, b *mockBucket) {
			b.fail = func(method, key string) int {
				if _, exists := b.objects[key]; method == c.method && exists == c.onExisting {
					return c.status
				}
				return 0
			}
			got := fmt.Sprint(s.Install(t.Context()))
			if !strings.Contains(got, c.cause) || len(b.objects) != c.left {
				t.Errorf("%+v: %s; %d objects left", c, got, len(b.objects))
			}
			for key := range b.objects {
				if !strings.Contains(got, key+" may be left behind") {
					t.Errorf("%s is not named: %s", key, got)
				}
			}
		})
	}
}
