package s3

import (
	"context"
	"errors"
	"strings"

	"github.com/highwater/highwater/lease"
)

var errFound = errors.New("found")

// used reports whether the prefix has ever had a writer, as the pointer object of any resource shows.
func (s *Store) used(ctx context.Context) bool {
	return s.list(ctx, markPrefix, func(key string) error {
		if p, err := s.readPointer(ctx, key); err != nil || p.Nonce == "" {
			return nil // skip an object that is not a readable pointer object
		}
		return errFound
	}) == errFound
}

// lostMarks reports whether marks have been lost. A writer creates a resource's pointer object, which holds the mark,
// before it uploads content. So content without a pointer shows a loss, unless all marks have since been raised to at
// least the token in the content's key. marked holds the encoded resource names whose pointers are known to exist.
func (s *Store) lostMarks(ctx context.Context, guard pointer, marked map[string]bool) (bool, error) {
	if guard.Lost {
		return true, nil
	}
	err := s.list(ctx, dataPrefix, func(key string) error {
		name, version, _ := strings.Cut(strings.TrimPrefix(key, dataPrefix), "/")
		digits, _, _ := strings.Cut(version, "-")
		token, err := lease.ParseToken("token", strings.TrimLeft(digits, "0"))
		if marked[name] || len(digits) != 15 || err != nil || int64(token) <= guard.Number {
			return nil
		}
		// The mark is not lost if a writer has created the object that holds it since the marks were listed.
		if p, err := s.readPointer(ctx, markPrefix+name); err != nil || p.etag != "" {
			return err
		}
		return errFound
	})
	if err == errFound {
		return true, nil
	}
	return false, err
}
