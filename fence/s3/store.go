package s3

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/minio/minio-go/v7"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/writer"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// Store is a guarded prefix of a bucket. It is safe for use by many goroutines.
type Store struct {
	client         *minio.Client
	bucket, prefix string
}

// Below the prefix.
const (
	markPrefix = "mark/" // one pointer for each resource
	dataPrefix = "data/" // what the pointers point to
	leastKey   = "fence.json"
)

// tries bounds how often a writer starts over after losing a race.
const tries = 20

// maxPointer bounds the size of a pointer that is read.
const maxPointer = 64 << 10

// New is the guarded prefix of a bucket; empty is all of it. It asks the store
// nothing.
func New(client *minio.Client, bucket, prefix string) *Store {
	if prefix = strings.Trim(prefix, "/"); prefix != "" {
		prefix += "/"
	}
	return &Store{client, bucket, prefix}
}

// pointer is what a resource's pointer object says.
type pointer struct {
	Resource string `json:"resource"`
	fence.Mark
	// Data is the key of the content below the prefix, empty without any.
	Data  string `json:"data,omitempty"`
	Nonce string `json:"nonce"`
	// Lost is set in the least mark's object if that had to be recreated, until all marks are raised.
	Lost bool `json:"lost,omitempty"`
	// Announced is set in the guard's object. It has the tokens that are waiting to replace a pointer, by resource.
	Announced map[string]int64 `json:"announced,omitempty"`

	etag    string // of the object it was read from; empty: there was none
	changed bool   // it has other data than that one
}

// Write replaces the content of a resource with the token that ctx carries for it
// (fence.WithToken). It is Update without a look at the old content.
func (s *Store) Write(ctx context.Context, resource string, content []byte) error {
	return s.change(ctx, resource, func(p *pointer) error { return s.putData(ctx, p, content) })
}

// Update replaces the content by what do makes of the old one, nil where there is
// none. do is called again if somebody else has written meanwhile. Errors are a
// *fence.StaleTokenError or a *fence.ConflictError, which have cancelled the
// token's context, fence.ErrNoToken, fence.ErrBusy after many lost races, what do
// returns, or the store's. After one of the store's the write may have been done.
func (s *Store) Update(ctx context.Context, resource string, do func(old []byte) ([]byte, error)) error {
	return s.change(ctx, resource, func(p *pointer) error {
		old, err := s.data(ctx, *p)
		if err != nil {
			return err
		}
		content, err := do(old)
		if err != nil {
			return err
		}
		return s.putData(ctx, p, content)
	})
}

// Remove leaves a resource without content. Its mark stays.
func (s *Store) Remove(ctx context.Context, resource string) error {
	return s.change(ctx, resource, func(p *pointer) error {
		p.Data = ""
		return nil
	})
}

// Seal shows the tokens of ctx to the guard and writes nothing else: from then on
// older ones are refused. A holder calls it right after it has acquired a lease,
// before it reads what it will work on.
func (s *Store) Seal(ctx context.Context) error {
	return writer.EachToken(ctx, func(t fence.Token) error {
		return s.swap(ctx, t, func(*pointer) error { return nil })
	})
}

// Read returns the content of a resource as it is now; nil where there is none.
func (s *Store) Read(ctx context.Context, resource string) ([]byte, error) {
	if err := lease.CheckName("resource", resource); err != nil {
		return nil, err
	}
	for range tries {
		p, err := s.pointer(ctx, resource)
		if err != nil {
			return nil, err
		}
		content, err := s.data(ctx, p)
		if !errors.Is(err, errMoved) {
			return content, err
		}
	}
	return nil, fmt.Errorf("%w: the content is replaced faster than it can be read", fence.ErrBusy)
}

// Mark is the mark of a resource.
func (s *Store) Mark(ctx context.Context, resource string) (fence.Mark, error) {
	if err := lease.CheckName("resource", resource); err != nil {
		return fence.Mark{}, err
	}
	p, err := s.pointer(ctx, resource)
	if err != nil {
		return fence.Mark{}, err
	}
	least, err := s.least(ctx)
	if err != nil {
		return fence.Mark{}, err
	}
	return effectiveMark(least, p, resource), nil
}

// effectiveMark applies the minimum mark and any announced token to a resource's pointer.
func effectiveMark(guard, p pointer, resource string) fence.Mark {
	if floor := max(guard.Number, guard.Announced[resource]); p.Number < floor {
		return fence.Mark{Number: floor}
	}
	return p.Mark
}

// change swaps a resource's pointer with the token that ctx carries for it.
func (s *Store) change(ctx context.Context, resource string, edit func(*pointer) error) error {
	return writer.WithToken(ctx, resource, func(t fence.Token) error { return s.swap(ctx, t, edit) })
}

// swap compares a token with the mark, changes a copy of the pointer, and puts it
// in place of the one that was compared.
func (s *Store) swap(ctx context.Context, t fence.Token, change func(*pointer) error) error {
	if err := writer.Check(t); err != nil {
		return err
	}
	for range tries {
		// In this order, a raise of all marks either finds the pointer or is seen here.
		p, err := s.pointer(ctx, t.Resource)
		if err != nil {
			return err
		}
		least, err := s.installed(ctx)
		if err != nil {
			return err
		}
		mark, err := writer.Admit(t, effectiveMark(least, p, t.Resource))
		if err != nil {
			return err
		}
		if p.etag == "" {
			// A raise of all marks must find this one, or else be seen at the next look.
			if err := s.putPointer(ctx, &pointer{Resource: t.Resource, Mark: mark}); err != nil && err != errLost {
				return err
			}
			continue
		}
		next := p
		next.Resource, next.Mark = t.Resource, mark
		if err = change(&next); err == nil {
			err = s.replacePointer(ctx, p, next)
		}
		if err == nil && least.Announced[t.Resource] != 0 {
			s.withdraw(ctx, t.Resource, t.Number)
		}
		if err != errLost && err != errMoved {
			return err
		}
		if t.Number > max(p.Number, least.Announced[t.Resource]) {
			s.announce(ctx, t.Resource, t.Number)
		}
	}
	return errContended
}

// replacePointer replaces old by next, and deletes the content that the winner of the two does not refer to.
func (s *Store) replacePointer(ctx context.Context, old, next pointer) error {
	next.changed = next.Data != old.Data
	unused := old.Data
	err := s.putPointer(ctx, &next)
	if err == errLost {
		unused = next.Data
	} else if err != nil {
		return err
	}
	if next.changed && unused != "" {
		_ = s.remove(ctx, unused) // a failure only wastes space
	}
	return err
}

// modify changes a pointer or the guard's object, starting over if another writer replaces it first. If change returns
// false, modify writes nothing and reports false.
func (s *Store) modify(ctx context.Context, key string, change func(*pointer) bool) (bool, error) {
	for range tries {
		p, err := s.readPointer(ctx, key)
		if err != nil || !change(&p) {
			return false, err
		}
		if err := s.putAt(ctx, key, &p); err != errLost {
			return true, err
		}
	}
	return false, errContended
}

var (
	// errLost: the pointer is not the one any more that was compared.
	errLost = errors.New("the pointer has changed")
	// errMoved: the content was replaced between the look at the pointer and the
	// look at the content.
	errMoved = errors.New("the content has moved")
	// errCondition means that conditional writes kept failing although nobody changed the object.
	errCondition = fmt.Errorf("%w: the service keeps responding 409 or 412 although the ETag is current", fence.ErrBusy)
	errContended = fmt.Errorf("%w: lost %d races with other writers", fence.ErrBusy, tries)
)

// pointer reads a resource's pointer; without one it is that of a resource that
// nobody has written.
func (s *Store) pointer(ctx context.Context, resource string) (pointer, error) {
	return s.readPointer(ctx, markPrefix+writer.FileName(resource))
}

func (s *Store) readPointer(ctx context.Context, key string) (p pointer, err error) {
	content, etag, err := s.get(ctx, key, maxPointer)
	if err != nil || etag == "" {
		return p, err
	}
	if err := json.Unmarshal(content, &p); err != nil {
		return p, fmt.Errorf("corrupt mark %s: %w", s.url(key), err)
	}
	p.etag = etag
	return p, nil
}

// least is what names without a mark start at, with the ETag of its object.
func (s *Store) least(ctx context.Context) (pointer, error) { return s.readPointer(ctx, leastKey) }

// putPointer puts p in place of what it was read from, errLost if that was replaced
// before, and nobody points to p's data. After any other error it may be there.
func (s *Store) putPointer(ctx context.Context, p *pointer) error {
	return s.putAt(ctx, markPrefix+writer.FileName(p.Resource), p)
}

func (s *Store) putAt(ctx context.Context, key string, p *pointer) error {
	p.Nonce = rand.Text()
	text, err := json.Marshal(p)
	if err != nil {
		return err
	}
	var unanswered error
	for n := 1; ; n++ {
		// MultiReader hides Seek, which disables the client's own retries: after a lost response they would
		// report this writer's success as a failed condition.
		failure := s.put(ctx, key, io.MultiReader(bytes.NewReader(text)), len(text), p.etag)
		if failure == nil || permanent(failure) {
			return failure
		}
		if failure != errLost && !throttled(failure) {
			unanswered = failure
		}
		now, err := s.readPointer(ctx, key)
		switch {
		case err != nil:
			return errors.Join(unanswered, err)
		case now.Nonce == p.Nonce, p.changed && p.Data != "" && p.Data == now.Data: // the next one has found it
			return nil
		case now.etag != p.etag && p.changed && unanswered != nil: // what has replaced it may have replaced p
			return unanswered
		case now.etag != p.etag:
			return errLost
		case n == putAttempts:
			if failure == errLost {
				failure = fmt.Errorf("%s: %w", s.url(key), errCondition)
			}
			return cmp.Or(unanswered, failure)
		}
		if err := backoff(ctx, n); err != nil {
			return errors.Join(unanswered, err)
		}
	}
}

// putData stores content under a new key and names it in p. It succeeds only if the object is known to exist,
// because the caller goes on to delete the old content.
func (s *Store) putData(ctx context.Context, p *pointer, content []byte) error {
	p.Data = fmt.Sprintf("%s%s/%015d-%s", dataPrefix, writer.FileName(p.Resource), p.Number, rand.Text())
	for n := 1; ; n++ {
		if err := s.put(ctx, p.Data, bytes.NewReader(content), len(content), ""); err != errLost {
			return err
		}
		// The key is random, so only an earlier attempt can have created the object.
		_, err := s.client.StatObject(ctx, s.bucket, s.prefix+p.Data, minio.StatObjectOptions{})
		if err == nil {
			return nil
		}
		if n == putAttempts {
			return fmt.Errorf("%w: %d attempts to write %s ended in a conflict", fence.ErrBusy, n, s.url(p.Data))
		}
		if err := backoff(ctx, n); err != nil {
			return err
		}
	}
}

func (s *Store) data(ctx context.Context, p pointer) ([]byte, error) {
	if p.Data == "" {
		return nil, nil
	}
	content, etag, err := s.get(ctx, p.Data, 0)
	if err != nil || etag != "" {
		return content, err
	}
	now, err := s.pointer(ctx, p.Resource)
	switch {
	case err != nil:
		return nil, err
	case now.Data == p.Data:
		return nil, hint.With(fmt.Errorf("the content of %s is missing: %s", p.Resource, s.url(p.Data)),
			"restore that object, or write the resource again")
	}
	return nil, errMoved
}
