package s3

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/lost"
	"github.com/highwater/highwater/fence/internal/writer"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// ErrNotInstalled says that the prefix has no guard.
var ErrNotInstalled = hint.With(errors.New("the prefix has no guard"), "run highwater fence install TARGET")

// State is how a guarded prefix stands.
type State struct {
	Bucket   string          `json:"bucket"`
	Prefix   string          `json:"prefix"`
	Level    fence.Level     `json:"level"`
	Findings []fence.Finding `json:"findings"`
	// Marks is how many resources have one, Highest the highest of them and of
	// Least, and Least what names without a mark start at.
	Marks   int         `json:"marks"`
	Highest lease.Token `json:"highest"`
	Least   lease.Token `json:"least"`
	// Resets holds the latest 20 resets, newest first.
	Resets []fence.ResetRecord `json:"resets,omitempty"`
}

// Install tries out that the store honours conditions, and notes that the prefix
// is guarded. Installed again it stays as it is.
func (s *Store) Install(ctx context.Context) error {
	broken, err := s.tryConditions(ctx)
	if err != nil {
		return err
	}
	if broken != "" {
		return lease.BadRequest("target", "cannot be guarded: the store %s", broken)
	}
	if p, err := s.least(ctx); err != nil || p.etag != "" {
		return err
	}
	if err := s.putAt(ctx, leastKey, &pointer{Lost: s.used(ctx)}); err != errLost {
		return err
	}
	return nil
}

// tryConditions tests conditional writes on a scratch object, and describes the defect that it finds, if any.
func (s *Store) tryConditions(ctx context.Context) (broken string, err error) {
	key := "check/" + rand.Text()
	if err = s.putAt(ctx, key, &pointer{}); permanent(err) {
		return "", err
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
		defer cancel()
		if removeErr := s.remove(ctx, key); removeErr != nil {
			err = errors.Join(err, fmt.Errorf("test object %s may be left behind: %w", s.url(key), removeErr))
		}
	}()
	if err != nil {
		return "", err
	}
	first, err := s.readPointer(ctx, key)
	if err != nil {
		return "", err
	}
	if err := s.putAt(ctx, key, &first); err == errLost || errors.Is(err, errCondition) {
		return "rejects If-Match with the current ETag", nil
	} else if err != nil {
		return "", err
	}
	for _, c := range []struct{ header, etag string }{{"If-None-Match", ""}, {"If-Match", first.etag}} {
		if err := s.put(ctx, key, strings.NewReader("{}"), 2, c.etag); err == nil {
			return "ignores " + c.header, nil
		} else if err != errLost {
			return "", err
		}
	}
	return "", nil
}

// installed refuses a prefix that is not guarded.
func (s *Store) installed(ctx context.Context) (least pointer, err error) {
	least, err = s.least(ctx)
	if err == nil && least.etag == "" {
		if err = ErrNotInstalled; s.used(ctx) {
			err = lost.Error(err, s.url(leastKey)+" is missing, which held the minimum mark")
		}
	}
	return least, err
}

// Status inspects a guarded prefix. It writes nothing, so it cannot tell whether
// the store honours conditions: Install and a conformance check do.
func (s *Store) Status(ctx context.Context) (State, error) {
	least, err := s.installed(ctx)
	if err != nil {
		return State{}, err
	}
	state := State{
		Bucket: s.bucket, Prefix: s.prefix, Least: lease.Token(least.Number), Highest: lease.Token(least.Number),
		Findings: []fence.Finding{{
			Effect: fence.Note, Subject: "the store",
			Text: "compares ETags, not tokens; anyone with write access to the bucket can bypass the guard",
		}},
	}
	for _, token := range least.Announced {
		state.Highest = max(state.Highest, lease.Token(token))
	}
	marked := map[string]bool{}
	err = s.pointers(ctx, func(p pointer) error {
		marked[writer.FileName(p.Resource)] = true
		state.Marks++
		state.Highest = max(state.Highest, lease.Token(p.Number))
		return nil
	})
	if err != nil {
		return state, err
	}
	gone, err := s.lostMarks(ctx, least, marked)
	if err != nil {
		return state, err
	}
	if gone {
		state.Findings = append(state.Findings, fence.Finding{Effect: fence.Broken, Subject: "marks", Text: lost.Finding})
	}
	state.Resets, err = s.recentResets(ctx)
	state.Level = fence.LevelOf(fence.LevelCooperative, state.Findings)
	return state, err
}

// list calls yield for every key in a folder, in byte order.
func (s *Store) list(ctx context.Context, folder string, yield func(key string) error) error {
	ctx, cancel := context.WithCancel(ctx) // ends the listing
	defer cancel()
	options := minio.ListObjectsOptions{Prefix: s.prefix + folder, Recursive: true}
	for object := range s.client.ListObjects(ctx, s.bucket, options) {
		if object.Err != nil {
			return s.requires(object.Err, folder, "s3:ListBucket")
		}
		if err := yield(strings.TrimPrefix(object.Key, s.prefix)); err != nil {
			return err
		}
	}
	return nil
}

// pointers calls yield for every resource's pointer.
func (s *Store) pointers(ctx context.Context, yield func(pointer) error) error {
	return s.list(ctx, markPrefix, func(key string) error {
		p, err := s.readPointer(ctx, key)
		if err != nil || p.etag == "" { // removed meanwhile
			return err
		}
		return yield(p)
	})
}

// Raise raises the mark of a resource, or with an empty name all marks and what
// names without one start at. None is ever lowered. It returns how many marks have
// risen. A raised mark has no holder until its token is shown.
func (s *Store) Raise(ctx context.Context, resource string, to lease.Token) (int64, error) {
	if err := lease.CheckToken("to", to); err != nil {
		return 0, err
	}
	if _, err := s.installed(ctx); err != nil {
		return 0, err
	}
	if resource != "" {
		if err := lease.CheckName("resource", resource); err != nil {
			return 0, err
		}
		return s.raise(ctx, markPrefix+writer.FileName(resource), resource, to)
	}
	if _, err := s.raise(ctx, leastKey, "", to); err != nil {
		return 0, err
	}
	var risen int64
	err := s.pointers(ctx, func(p pointer) error {
		n, err := s.raise(ctx, markPrefix+writer.FileName(p.Resource), p.Resource, to)
		risen += n
		return err
	})
	return risen, err
}

func (s *Store) raise(ctx context.Context, key, resource string, to lease.Token) (int64, error) {
	attempts := 0
	raised, err := s.modify(ctx, key, func(p *pointer) bool {
		if p.Number >= int64(to) {
			return false
		}
		if attempts++; attempts == 2 && resource != "" {
			s.announce(ctx, resource, int64(to))
		}
		p.Resource, p.Mark, p.Lost = resource, fence.Mark{Number: int64(to)}, false
		return true
	})
	if err == nil && attempts > 1 {
		s.withdraw(ctx, resource, int64(to))
	}
	if raised {
		return 1, err
	}
	return 0, err
}

// MarkURL returns the s3:// URL of the object that stores a resource's mark.
func (s *Store) MarkURL(resource string) string { return s.url(markPrefix + writer.FileName(resource)) }
