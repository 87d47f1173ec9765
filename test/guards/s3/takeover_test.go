package s3_test

import (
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
	"github.com/highwater/highwater/fence/s3"
	"github.com/highwater/highwater/lease"
	"github.com/highwater/highwater/test/internal/s3test"
)

func TestDistantSuccessorOvertakesABusyHolder(t *testing.T) {
	near, server := guarded(t)
	number := int64(40)
	for name, takeOver := range map[string]func(context.Context, *s3.Store) error{
		"seal":  func(ctx context.Context, s *s3.Store) error { return s.Seal(ctx) },
		"write": func(ctx context.Context, s *s3.Store) error { return s.Write(ctx, invoice, []byte("a")) },
		"raise": func(ctx context.Context, s *s3.Store) error {
			_, err := s.Raise(ctx, invoice, lease.Token(number+1))
			return err
		},
	} {
		number += 2
		must(t, near.Seal(with(number, "a")))
		late := 0
		// The old holder writes between each of the successor's reads and its conditional write.
		distant := through(t, server, before{http.DefaultTransport, func() {
			if err := near.Write(with(number, "a"), invoice, []byte("a")); err == nil {
				late++
			} else if !errors.Is(err, fence.ErrFenced) {
				t.Error(err)
			}
		}})
		if err := takeOver(with(number+1, "b"), distant); err != nil || late > 2 {
			t.Errorf("%s: %v, after %d late writes", name, err, late)
		}
		want(t, near, "a", number+1)
		if guard := guardObject(t, server); strings.Contains(guard, invoice) {
			t.Errorf("%s left an announcement: %s", name, guard)
		}
	}
}

func guardObject(t *testing.T, server *s3test.Server) string {
	object, err := server.Client(t).GetObject(t.Context(), bucket, "guarded/fence.json", minio.GetObjectOptions{})
	must(t, err)
	defer object.Close()
	text, err := io.ReadAll(object)
	must(t, err)
	return string(text)
}

// abandonSeal starts a seal that loses one race, announces its token, and then gives up.
func abandonSeal(t *testing.T, near *s3.Store, server *s3test.Server, resource string, number int64) {
	old := fence.WithToken(t.Context(), fence.Token{Resource: resource, Number: 41})
	must(t, near.Seal(old))
	ctx, cancel := context.WithCancel(fence.WithToken(t.Context(), fence.Token{Resource: resource, Number: number}))
	defer cancel()
	distant := through(t, server, before{http.DefaultTransport, func() {
		if near.Seal(old) != nil {
			cancel()
		}
	}})
	if err := distant.Seal(ctx); !errors.Is(err, context.Canceled) {
		t.Fatalf("the abandoned seal returned %v", err)
	}
}

func TestAbandonedAnnouncementIsAMarkThatCanBeReset(t *testing.T) {
	s, server := guarded(t)
	abandonSeal(t, s, server, invoice, 5000)
	want(t, s, "", 5000)
	if state, err := s.Status(t.Context()); err != nil || state.Highest != 5000 {
		t.Errorf("%+v, %v", state, err)
	}
	marks, err := s.Above(t.Context(), 100)
	must(t, err)
	if lowered, err := s.Reset(t.Context(), fence.Reset{Marks: marks, To: 101}); err != nil || len(lowered) != 1 {
		t.Fatalf("lowered %v of %v: %v", lowered, marks, err)
	}
	want(t, s, "", 101)
	must(t, s.Write(with(102, "c"), invoice, []byte("c")))
	if guard := guardObject(t, server); strings.Contains(guard, invoice) {
		t.Errorf("the next holder left the announcement: %s", guard)
	}
}

func TestAbandonedAnnouncementsAreBounded(t *testing.T) {
	s, server := guarded(t)
	for n := range int64(17) {
		abandonSeal(t, s, server, fmt.Sprint("r/", n), 100+n)
	}
	if guard := guardObject(t, server); strings.Count(guard, `"r/`) != 16 || strings.Contains(guard, `"r/0"`) {
		t.Errorf("want the 16 newest: %s", guard)
	}
}

// beforeRead calls do before each GET of a pointer.
type beforeRead struct{ do func() }

func (b beforeRead) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Method == http.MethodGet && strings.Contains(r.URL.Path, "/mark/") {
		b.do()
	}
	return http.DefaultTransport.RoundTrip(r)
}

func TestRaiseStopsAWriterWhosePointerAppearsAfterIt(t *testing.T) {
	direct, server := guarded(t)
	creator := through(t, server, before{http.DefaultTransport, sync.OnceFunc(func() {
		_, err := direct.Raise(t.Context(), "", 50)
		must(t, err)
	})})
	s := through(t, server, beforeRead{sync.OnceFunc(func() { _ = creator.Seal(with(41, "a")) })})
	if err := s.Write(with(41, "a"), invoice, []byte("late")); !errors.Is(err, fence.ErrFenced) {
		t.Errorf("a write after the raise: %v", err)
	}
	want(t, direct, "", 50)
}

// The test server has no lifecycle rules, so this deletes what the documented rule would.
func TestExpiringNoncurrentVersionsFreesSpaceAndKeepsTheMark(t *testing.T) {
	server := s3test.Start(t, "--versioning-dir", t.TempDir())
	server.Bucket(t, bucket)
	client := server.Client(t)
	must(t, client.EnableVersioning(t.Context(), bucket))
	s := s3.New(client, bucket, "guarded")
	must(t, s.Install(t.Context()))
	content := strings.Repeat("x", 100_000)
	for range 20 {
		must(t, s.Write(with(42, "b"), invoice, []byte(content)))
	}
	versions := func() (all []minio.ObjectInfo, size int) {
		for v := range client.ListObjects(t.Context(), bucket, minio.ListObjectsOptions{Recursive: true, WithVersions: true}) {
			must(t, v.Err)
			all, size = append(all, v), size+int(v.Size)
		}
		return all, size
	}
	all, kept := versions()
	for _, markers := range []bool{false, true} {
		for _, v := range all {
			if !markers && !v.IsLatest || markers && v.IsLatest && v.IsDeleteMarker {
				must(t, client.RemoveObject(t.Context(), bucket, v.Key, minio.RemoveObjectOptions{VersionID: v.VersionID}))
			}
		}
	}
	if _, left := versions(); kept < 20*len(content) || left > len(content)+1000 {
		t.Errorf("%d bytes before, %d after", kept, left)
	}
	want(t, s, content, 42)
	if err := s.Write(with(41, "a"), invoice, nil); !errors.Is(err, fence.ErrFenced) {
		t.Errorf("a late write: %v", err)
	}
	must(t, s.Write(with(43, "c"), invoice, nil))
	if state, err := s.Status(t.Context()); err != nil || state.Level != fence.LevelCooperative {
		t.Errorf("%+v, %v", state, err)
	}
}

func TestRejectedConditionIsNotBlamedOnOtherWriters(t *testing.T) {
	onMock(t, func(t *testing.T, s *s3.Store, b *mockBucket) {
		must(t, s.Install(t.Context()))
		must(t, s.Seal(with(41, "a")))
		b.failNext(1000, "PUT", "mark", http.StatusPreconditionFailed)
		if err := s.Seal(with(42, "b")); !strings.Contains(fmt.Sprint(err), "although the ETag is current") {
			t.Error(err)
		}
	})
}
