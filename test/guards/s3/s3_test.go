package s3_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/minio/minio-go/v7"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/fence/s3"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
	"github.com/highwater/highwater/test/internal/s3test"
)

const (
	bucket  = "billing"
	invoice = "invoices/B-1042"
)

func guarded(t *testing.T) (*s3.Store, *s3test.Server) {
	t.Helper()
	server := s3test.Start(t)
	server.Bucket(t, bucket)
	s := s3.New(server.Client(t), bucket, "guarded")
	must(t, s.Install(t.Context()))
	return s, server
}

func with(number int64, holder string) context.Context {
	return fence.WithToken(context.Background(), fence.Token{Resource: invoice, Number: number, Holder: holder})
}

func want(t *testing.T, s *s3.Store, content string, mark int64) {
	t.Helper()
	got, err := s.Read(t.Context(), invoice)
	if err != nil || string(got) != content {
		t.Errorf("content %q, %v; want %q", got, err, content)
	}
	if m, err := s.Mark(t.Context(), invoice); err != nil || m.Number != mark {
		t.Errorf("mark %d, %v; want %d", m.Number, err, mark)
	}
}

func TestExampleCommitsItsWrite(t *testing.T) {
	server := s3test.Start(t)
	server.Bucket(t, bucket)
	client = server.Client(t)
	must(t, s3.New(client, bucket, "guarded").Install(t.Context()))
	Example()
	want(t, s3.New(client, bucket, "guarded"), "107", 42)
}

func TestLateWritesAreRejected(t *testing.T) {
	s, server := guarded(t)
	must(t, s.Install(t.Context())) // again
	a, b := with(41, "a"), with(42, "b")
	must(t, s.Write(a, invoice, []byte("a")))
	must(t, s.Seal(b))
	err := s.Write(a, invoice, []byte("late"))
	var stale *fence.StaleTokenError
	if !errors.As(err, &stale) || stale.Token != 41 || stale.HighWater != 42 || stale.Resource != invoice {
		t.Errorf("late: %v", err)
	}
	if a.Err() == nil || b.Err() != nil {
		t.Error("the late holder's context, and no other, must have ended")
	}
	want(t, s, "a", 42)
	for range 3 {
		must(t, s.Write(b, invoice, []byte("b")))
	}
	if err := s.Write(context.Background(), invoice, []byte("none")); !errors.Is(err, fence.ErrNoToken) {
		t.Errorf("without a token: %v", err)
	}
	if err := s.Write(with(42, "c"), invoice, []byte("c")); !errors.Is(err, fence.ErrFenced) {
		t.Errorf("another holder: %v", err)
	}
	must(t, server.Restart(t.Context()))
	want(t, s, "b", 42)
	must(t, s.Remove(b, invoice))
	if err := s.Write(with(41, "a"), invoice, []byte("late")); !errors.Is(err, fence.ErrFenced) {
		t.Errorf("late, after the content was removed: %v", err)
	}
	want(t, s, "", 42)
	// No unreferenced content remains.
	for o := range server.Client(t).ListObjects(t.Context(), bucket, minio.ListObjectsOptions{Prefix: "guarded/data/", Recursive: true}) {
		if o.Err != nil || !strings.HasSuffix(o.Key, "/") {
			t.Errorf("left behind: %s, %v", o.Key, o.Err)
		}
	}
}

func TestWriterOvertakenBeforeItsSwapIsRejected(t *testing.T) {
	s, _ := guarded(t)
	calls := 0
	err := s.Update(with(41, "a"), invoice, func([]byte) ([]byte, error) {
		calls++
		if calls == 1 { // the resource's first mark
			must(t, s.Write(with(42, "b"), invoice, []byte("b")))
		}
		return []byte("late"), nil
	})
	if !errors.Is(err, fence.ErrFenced) || calls != 1 {
		t.Errorf("%v, after %d calls", err, calls)
	}
	want(t, s, "b", 42)
	// Writing the same content again must not restore the old ETag.
	calls = 0
	err = s.Update(with(42, "b"), invoice, func([]byte) ([]byte, error) {
		calls++
		if calls == 1 {
			must(t, s.Write(with(43, "c"), invoice, []byte("c")))
			must(t, s.Write(with(43, "c"), invoice, []byte("b")))
		}
		return []byte("late"), nil
	})
	if !errors.Is(err, fence.ErrFenced) {
		t.Errorf("%v", err)
	}
	want(t, s, "b", 43)
}

func TestMissingContentIsReported(t *testing.T) {
	s, server := guarded(t)
	must(t, s.Write(with(42, "b"), invoice, []byte("b")))
	client := server.Client(t)
	for object := range client.ListObjects(t.Context(), bucket, minio.ListObjectsOptions{Prefix: "guarded/data/", Recursive: true}) {
		must(t, errors.Join(object.Err, client.RemoveObject(t.Context(), bucket, object.Key, minio.RemoveObjectOptions{})))
	}
	_, err := s.Read(t.Context(), invoice)
	for _, err := range []error{err, s.Update(with(42, "b"), invoice, func([]byte) ([]byte, error) { return nil, nil })} {
		if err == nil || !strings.Contains(err.Error(), "is missing") {
			t.Error(err)
		}
	}
	must(t, s.Write(with(42, "b"), invoice, []byte("anew")))
	want(t, s, "anew", 42)
}

// This shows why the guard needs a pointer: the content's own ETag is not enough.
func TestPlainETagsAdmitLateWriters(t *testing.T) {
	server := s3test.Start(t)
	server.Bucket(t, bucket)
	c := server.Client(t)
	put := func(content, etag string) (string, error) {
		o := minio.PutObjectOptions{DisableMultipart: true}
		if etag != "" {
			o.SetMatchETag(etag)
		}
		info, err := c.PutObject(t.Context(), bucket, "plain", strings.NewReader(content), int64(len(content)), o)
		return info.ETag, err
	}
	old, err := put("draft", "") // A reads this and stalls
	must(t, err)
	next, err := put("final", old) // B
	must(t, err)
	if _, err := put("late", old); minio.ToErrorResponse(err).StatusCode != http.StatusPreconditionFailed {
		t.Fatalf("a plain condition does not even hold: %v", err)
	}
	_, err = put("draft", next) // B restores the old content
	must(t, err)
	if _, err := put("late", old); err != nil {
		t.Errorf("the store tells equal contents apart, which none here did: %v", err)
	}
}

func TestConcurrentWritersAreOrderedByToken(t *testing.T) {
	s, _ := guarded(t)
	var all sync.WaitGroup
	for n := int64(1); n <= 12; n++ {
		all.Go(func() {
			err := s.Update(with(n, ""), invoice, func(old []byte) ([]byte, error) {
				var last int64
				fmt.Sscan(string(old), &last)
				if last > n {
					t.Errorf("%d was admitted after %d had written", n, last)
				}
				return fmt.Append(nil, n), nil
			})
			if err != nil && !errors.Is(err, fence.ErrFenced) && !errors.Is(err, fence.ErrBusy) {
				t.Error(err)
			}
		})
	}
	all.Wait()
	m, err := s.Mark(t.Context(), invoice)
	must(t, err)
	want(t, s, fmt.Sprint(m.Number), m.Number)
}

func TestInvalidTokensAndNamesAreRejected(t *testing.T) {
	s, _ := guarded(t)
	for _, n := range []int64{0, -1, int64(lease.MaxToken) + 1, 1<<63 - 1} {
		if err := s.Write(with(n, ""), invoice, nil); !errors.Is(err, lease.ErrBadRequest) || !strings.Contains(err.Error(), "token") {
			t.Errorf("%d: %v", n, err)
		}
	}
	want(t, s, "", 0)
	for _, name := range []string{"", "../escape", "a//b", "a\nb", "a/", "\xff", strings.Repeat("x", lease.MaxName+1)} {
		if err := s.Write(fence.WithToken(t.Context(), fence.Token{Resource: name, Number: 1}), name, nil); !errors.Is(err, lease.ErrBadRequest) {
			t.Errorf("%q: %v", name, err)
		}
	}
	names := []string{"B-1", "b-1", "B-1 ", "B%2D1", "caf\u00e9", "cafe\u0301", "a/b", "a%2Fb", "a", "it's \"x\" {y} $(z) ~",
		strings.Repeat("y", lease.MaxName), strings.Repeat("y", lease.MaxName-1) + "z"}
	for i, name := range names {
		must(t, s.Write(fence.WithToken(t.Context(), fence.Token{Resource: name, Number: int64(i + 1)}), name, []byte(name)))
	}
	for i, name := range names {
		content, err := s.Read(t.Context(), name)
		m, err2 := s.Mark(t.Context(), name)
		if err != nil || err2 != nil || string(content) != name || m.Number != int64(i+1) {
			t.Errorf("%q: %q, mark %d, %v, %v", name, content, m.Number, err, err2)
		}
	}
}

func TestRaiseRejectsLowerTokens(t *testing.T) {
	s, _ := guarded(t)
	must(t, s.Write(with(41, "a"), invoice, []byte("a")))
	if n, err := s.Raise(t.Context(), "", 50); err != nil || n != 1 {
		t.Errorf("raised %d, %v", n, err)
	}
	if n, err := s.Raise(t.Context(), invoice, 45); err != nil || n != 0 {
		t.Errorf("lowered %d, %v", n, err)
	}
	for _, name := range []string{invoice, "never/seen"} {
		if err := s.Write(fence.WithToken(t.Context(), fence.Token{Resource: name, Number: 49}), name, nil); !errors.Is(err, fence.ErrFenced) {
			t.Errorf("%s below the raised mark: %v", name, err)
		}
	}
	must(t, s.Write(with(50, "b"), invoice, []byte("b")))
	if err := s.Write(with(50, "c"), invoice, nil); !errors.Is(err, fence.ErrFenced) {
		t.Errorf("a second holder of a raised mark: %v", err)
	}
	state, err := s.Status(t.Context())
	if err != nil || state.Highest != 50 || state.Least != 50 || state.Marks != 1 || state.Level != fence.LevelCooperative {
		t.Errorf("%+v, %v", state, err)
	}
}

// before calls do before each PUT of a pointer.
type before struct {
	http.RoundTripper
	do func()
}

func (b before) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Method == http.MethodPut && strings.Contains(r.URL.Path, "/mark/") {
		b.do()
	}
	return b.RoundTripper.RoundTrip(r)
}

func TestRaiseStopsAConcurrentFirstWrite(t *testing.T) {
	direct, server := guarded(t)
	s := through(t, server, before{http.DefaultTransport, sync.OnceFunc(func() {
		if n, err := direct.Raise(t.Context(), "", 50); err != nil || n != 0 {
			t.Errorf("raised %d, %v", n, err)
		}
	})})
	if err := s.Write(with(41, "a"), invoice, []byte("late")); !errors.Is(err, fence.ErrFenced) {
		t.Errorf("%v", err)
	}
	want(t, direct, "", 50)
}

// unconditional reports success for failed conditions, like a service that ignores them.
type unconditional struct{ http.RoundTripper }

func (d unconditional) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := d.RoundTripper.RoundTrip(r)
	if err == nil && resp.StatusCode == http.StatusPreconditionFailed {
		resp.Body.Close()
		resp.Body = io.NopCloser(strings.NewReader(""))
		resp.StatusCode, resp.Status, resp.ContentLength = http.StatusOK, "200 OK", 0
		resp.Header.Set("ETag", `"0"`)
	}
	return resp, err
}

// lossy loses the response to the first PUT of each key.
type lossy struct {
	http.RoundTripper
	mu   *sync.Mutex
	seen map[string]bool
}

func (l lossy) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := l.RoundTripper.RoundTrip(r)
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil && r.Method == http.MethodPut && !l.seen[r.URL.Path] {
		l.seen[r.URL.Path] = true
		resp.Body.Close()
		resp.Body = io.NopCloser(strings.NewReader(""))
		resp.StatusCode, resp.Status = http.StatusServiceUnavailable, "503 Service Unavailable"
	}
	return resp, err
}

// through returns the guarded prefix for a client with the given transport.
func through(t *testing.T, server *s3test.Server, transport http.RoundTripper) *s3.Store {
	t.Helper()
	return s3.New(server.ClientThrough(t, transport), bucket, "guarded")
}

func TestServiceThatIgnoresConditionsIsDetected(t *testing.T) {
	_, server := guarded(t)
	s := through(t, server, unconditional{http.DefaultTransport})
	if err := s.Install(t.Context()); !errors.Is(err, lease.ErrBadRequest) || !strings.Contains(err.Error(), "If-None-Match") {
		t.Errorf("installed: %v", err)
	}
	p, err := s3.Probe(t.Context(), s)
	must(t, err)
	if about, err := p.About(t.Context()); err != nil || about.Level != fence.LevelNone {
		t.Errorf("%+v, %v", about, err)
	}
}

func TestLostResponseIsNotMistakenForALostRace(t *testing.T) {
	_, server := guarded(t)
	s := through(t, server, lossy{http.DefaultTransport, &sync.Mutex{}, map[string]bool{}})
	must(t, s.Write(with(41, "a"), invoice, []byte("a")))
	want(t, s, "a", 41)
}

// overtaking loses the response to a pointer's PUT, after letting another writer replace the pointer.
type overtaking struct {
	http.RoundTripper
	puts *int
	do   func()
}

func (o overtaking) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := o.RoundTripper.RoundTrip(r)
	if err == nil && r.Method == http.MethodPut && strings.Contains(r.URL.Path, "/mark/") {
		*o.puts--
		if *o.puts == 0 {
			resp.Body.Close()
			o.do()
			return nil, io.ErrUnexpectedEOF
		}
	}
	return resp, err
}

func TestAppliedWriteWithALostResponseIsNotCalledLate(t *testing.T) {
	direct, server := guarded(t)
	number := int64(40)
	for _, next := range []struct {
		name, left string
		do         func(context.Context) error
		known      bool // the writer can see that it has written
	}{
		{"seals", "a", direct.Seal, true},
		{"writes", "b", func(ctx context.Context) error { return direct.Write(ctx, invoice, []byte("b")) }, false},
		{"removes", "", func(ctx context.Context) error { return direct.Remove(ctx, invoice) }, false},
	} {
		t.Run(next.name, func(t *testing.T) {
			number += 2
			a, b := with(number, "a"), with(number+1, "b")
			must(t, direct.Seal(a))
			puts := 1
			s := through(t, server, overtaking{http.DefaultTransport, &puts, func() { must(t, next.do(b)) }})
			if err := s.Write(a, invoice, []byte("a")); next.known != (err == nil) || errors.Is(err, fence.ErrFenced) {
				t.Errorf("%v", err)
			}
			want(t, direct, next.left, number+1)
		})
	}
}

func TestPrefixWithoutAGuardRejectsEverything(t *testing.T) {
	server := s3test.Start(t)
	server.Bucket(t, bucket)
	s := s3.New(server.Client(t), bucket, "none")
	if _, err := s.Status(t.Context()); !errors.Is(err, s3.ErrNotInstalled) {
		t.Error(err)
	}
	if _, err := s3.Probe(t.Context(), s); !errors.Is(err, s3.ErrNotInstalled) {
		t.Error(err)
	}
	// Writes need the minimum mark.
	if err := s.Write(with(41, "a"), invoice, nil); !errors.Is(err, s3.ErrNotInstalled) {
		t.Error(err)
	}
}

func TestGuardPassesTheConformanceCheck(t *testing.T) {
	s, server := guarded(t)
	p, err := s3.Probe(t.Context(), s)
	must(t, err)
	report, err := conform.Run(t.Context(), p, &guardtest.Authority{Last: 1 << 48}, conform.Options{Target: "s3://billing/guarded", Resource: "fence-verify", Restart: server.Restart})
	must(t, err)
	if !report.Holds {
		var text bytes.Buffer
		report.WriteText(&text)
		t.Error(text.String())
	}
	must(t, p.Close())
	for left := range server.Client(t).ListObjects(t.Context(), bucket, minio.ListObjectsOptions{Recursive: true}) {
		if left.Key != "guarded/fence.json" {
			t.Errorf("left behind: %s, %v", left.Key, left.Err)
		}
	}
}

// naive writes the data object directly, without a pointer.
type naive struct {
	*s3.Prober
	client *minio.Client
	reread bool // use the current ETag as the condition, instead of none
}

func (n naive) Write(ctx context.Context, _, resource, value string, _ ...fence.Token) error {
	o := minio.PutObjectOptions{DisableMultipart: true}
	if n.reread {
		if info, err := n.client.StatObject(ctx, bucket, n.key(resource), minio.StatObjectOptions{}); err == nil {
			o.SetMatchETag(info.ETag)
		}
	}
	_, err := n.client.PutObject(ctx, bucket, n.key(resource), strings.NewReader(value), int64(len(value)), o)
	return err
}

func (n naive) key(resource string) string { return "naive/" + strings.ReplaceAll(resource, "/", "_") }

func (n naive) Read(ctx context.Context, resource string) (string, error) {
	object, err := n.client.GetObject(ctx, bucket, n.key(resource), minio.GetObjectOptions{})
	if err != nil {
		return "", err
	}
	content, err := io.ReadAll(object)
	if minio.ToErrorResponse(err).Code == "NoSuchKey" {
		return "", nil
	}
	return string(content), err
}

func (n naive) Paths() []string { return []string{"put"} }

func TestCheckFindsUnguardedWriters(t *testing.T) {
	s, server := guarded(t)
	p, err := s3.Probe(t.Context(), s)
	must(t, err)
	grants := &guardtest.Authority{Last: 1 << 48}
	for name, reread := range map[string]bool{"unconditional": false, "with the ETag read again": true} {
		report, err := conform.Run(t.Context(), naive{p, server.Client(t), reread}, grants, conform.Options{Target: "naive", Resource: "fence-verify"})
		late := 0
		for _, r := range report.Failed() {
			if r.Case == 5 {
				late++
			}
		}
		if report.Holds || late == 0 {
			t.Errorf("%s: holds %t, late writes caught: %d, %v", name, report.Holds, late, err)
		}
	}
}

var must = testkit.Must
