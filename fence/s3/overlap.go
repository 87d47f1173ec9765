package s3

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"
)

const (
	// The test of conditional writes sends two PUTs at once, and pauses both in the middle of their bodies. overlapHalf
	// is how many bytes each sends before its pause, and again after it. It exceeds the client's buffers, so that the
	// first half really reaches the service.
	overlapHalf = 128 << 10
	// overlapWait limits the wait for both test PUTs to send the first half of their bodies. A service that reads only
	// one request at a time would never let that happen.
	overlapWait = 3 * time.Second
	// overlapPause is how long the two PUTs that test conditional writes stay paused in the middle of their bodies, so
	// that the service receives their first halves and evaluates their conditions.
	overlapPause = 250 * time.Millisecond
)

// tryOverlap tests that a PUT's condition and its write are one step, and describes the defect if they are not. It
// overwrites the object at key, which must exist.
func (s *Store) tryOverlap(ctx context.Context, key string) (broken string, err error) {
	rejected := func(err error) bool { return err == errLostRace || throttled(err) }
	for n := 1; ; n++ {
		_, etag, err := s.get(ctx, key, 0)
		if err != nil {
			return "", err
		}
		switch a, b := s.putTwice(ctx, key, etag); {
		case a == nil && b == nil:
			return "accepts two overlapping PUTs with the same If-Match, so a late write can succeed", nil
		case a == nil && rejected(b), b == nil && rejected(a):
			return "", nil
		case n == putAttempts, permanent(a), permanent(b):
			return "", fmt.Errorf("cannot test overlapping PUTs: %w", errors.Join(a, b))
		}
		if err := backoff(ctx, n); err != nil {
			return "", err
		}
	}
}

// putTwice sends two concurrent PUTs with the same If-Match condition, and pauses both in the middle of their bodies.
// It returns their errors.
func (s *Store) putTwice(ctx context.Context, key, etag string) (a, b error) {
	paused, resume := make(chan struct{}, 2), make(chan struct{})
	put := func() error {
		arrive := sync.OnceFunc(func() { paused <- struct{}{} })
		defer arrive() // a PUT that fails before its pause must not keep putTwice waiting for that pause
		// Use random content. An ETag can be the content's checksum, so repeated content could leave it unchanged, and
		// the other PUT's condition would still hold.
		half := strings.Repeat(rand.Text()[:16], overlapHalf/16)
		body := io.MultiReader(strings.NewReader(half), pause(func() { arrive(); <-resume }), strings.NewReader(half))
		return s.put(ctx, key, body, 2*overlapHalf, etag)
	}
	var puts sync.WaitGroup
	puts.Go(func() { a = put() })
	puts.Go(func() { b = put() })
	waiting, cancel := context.WithTimeout(ctx, overlapWait)
	defer cancel()
	for range 2 {
		select {
		case <-paused:
		case <-waiting.Done():
		}
	}
	time.Sleep(overlapPause)
	close(resume)
	puts.Wait()
	return a, b
}

// pause is an empty reader that calls itself when it is read.
type pause func()

func (p pause) Read([]byte) (int, error) {
	p()
	return 0, io.EOF
}
