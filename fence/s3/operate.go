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

// ErrNotInstalled means that the prefix has no guard.
var ErrNotInstalled = hint.With(errors.New("the prefix has no guard"), "run highwater fence install TARGET")

// State describes a guarded prefix.
type State struct {
	Bucket   string          `json:"bucket"`
	Prefix   string          `json:"prefix"`
	Level    fence.Level     `json:"level"`
	Findings []fence.Finding `json:"findings"`
	// Marks is the number of resources that have a mark.
	Marks int `json:"marks"`
	// Highest is the largest of all marks, including the minimum mark.
	Highest lease.Token `json:"highest"`
	// Least is the minimum mark, which applies to every resource.
	Least lease.Token `json:"least"`
	// Resets holds the latest 20 resets, newest first.
	Resets []fence.ResetRecord `json:"resets,omitempty"`
}

// Install tests that the service supports atomic conditional writes, and creates fence.json, which holds the minimum
// mark. It is idempotent.
func (s *Store) Install(ctx context.Context) error {
	broken, err := s.tryConditions(ctx)
	if err != nil {
		return err
	}
	if broken != "" {
		return lease.BadRequest("target", "cannot be guarded: the store %s", broken)
	}
	if p, err := s.readGuard(ctx); err != nil || p.etag != "" {
		return err
	}
	if err := s.putAt(ctx, guardKey, &pointer{Lost: s.used(ctx)}); err != errLostRace {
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
	if err := s.putAt(ctx, key, &first); err == errLostRace || errors.Is(err, errCondition) {
		return "rejects If-Match with the current ETag", nil
	} else if err != nil {
		return "", err
	}
	for _, c := range []struct{ header, etag string }{{"If-None-Match", ""}, {"If-Match", first.etag}} {
		if err := s.put(ctx, key, strings.NewReader("{}"), 2, c.etag); err == nil {
			return "ignores " + c.header, nil
		} else if err != errLostRace {
			return "", err
		}
	}
	return s.tryOverlap(ctx, key)
}

// installed reads fence.json, which holds the minimum mark. If that object is missing, the error matches
// ErrNotInstalled.
func (s *Store) installed(ctx context.Context) (guard pointer, err error) {
	guard, err = s.readGuard(ctx)
	if err == nil && guard.etag == "" {
		err = ErrNotInstalled
		if s.used(ctx) {
			err = lost.Error(err, s.url(guardKey)+" is missing, which held the minimum mark")
		}
	}
	return guard, err
}

// Status inspects a guarded prefix without writing. Unlike Install and the conformance check, it therefore cannot test
// conditional writes.
func (s *Store) Status(ctx context.Context) (State, error) {
	guard, err := s.installed(ctx)
	if err != nil {
		return State{}, err
	}
	state := State{
		Bucket: s.bucket, Prefix: s.prefix, Least: lease.Token(guard.Number), Highest: lease.Token(guard.Number),
		Findings: []fence.Finding{{
			Effect: fence.Note, Subject: "the store",
			Text: "compares ETags, not tokens; anyone with write access to the bucket can bypass the guard",
		}},
	}
	for _, token := range guard.Announced {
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
	gone, err := s.lostMarks(ctx, guard, marked)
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
	options := minio.ListObjectsOptions{Prefix: s.prefix + folder, Recursive: true}
	for object := range s.client.ListObjectsIter(ctx, s.bucket, options) {
		if object.Err != nil {
			return s.explain(object.Err, folder, "s3:ListBucket")
		}
		if err := yield(strings.TrimPrefix(object.Key, s.prefix)); err != nil {
			return err
		}
	}
	return ctx.Err() // minio-go reports no error if ctx ends between two pages
}

// pointers reads each object that holds a resource's mark, and calls yield with its content.
func (s *Store) pointers(ctx context.Context, yield func(pointer) error) error {
	return s.list(ctx, markPrefix, func(key string) error {
		p, err := s.readPointer(ctx, key)
		if err != nil || p.etag == "" { // skip an object that was deleted after it was listed
			return err
		}
		return yield(p)
	})
}

// Raise raises a resource's mark, or all marks and the minimum mark if resource is empty. It never lowers a mark, and
// returns how many marks it raised. A raised mark has no holder until its token is presented.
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
	if _, err := s.raise(ctx, guardKey, "", to); err != nil {
		return 0, err
	}
	var raised int64
	err := s.pointers(ctx, func(p pointer) error {
		n, err := s.raise(ctx, markPrefix+writer.FileName(p.Resource), p.Resource, to)
		raised += n
		return err
	})
	return raised, err
}

func (s *Store) raise(ctx context.Context, key, resource string, to lease.Token) (int64, error) {
	attempts := 0
	raised, err := s.modify(ctx, key, func(p *pointer) bool {
		if p.Number >= int64(to) {
			return false
		}
		attempts++
		if attempts == 2 && resource != "" {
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
