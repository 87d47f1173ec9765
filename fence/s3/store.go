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

// Store is a guarded prefix of a bucket. It is safe for concurrent use.
type Store struct {
	client         *minio.Client
	bucket, prefix string
}

// The guard's object keys, relative to the guarded prefix of the bucket.
const (
	markPrefix = "mark/" // one object for each resource, with its mark and its content's key
	dataPrefix = "data/" // the resources' content
	guardKey   = "fence.json"
)

// maxRaces limits how often a writer starts over because another writer has replaced the object that holds the
// resource's mark.
const maxRaces = 20

// maxPointer limits the size of an object that holds a mark, including fence.json, in bytes.
const maxPointer = 64 << 10

// New returns the guarded prefix of a bucket, or the whole bucket if prefix is empty. It sends no request.
func New(client *minio.Client, bucket, prefix string) *Store {
	if prefix = strings.Trim(prefix, "/"); prefix != "" {
		prefix += "/"
	}
	return &Store{client, bucket, prefix}
}

// pointer is the content of the object that holds a resource's mark and the key of its content. fence.json has the same
// form, and its mark is the minimum mark.
type pointer struct {
	Resource string `json:"resource"`
	fence.Mark
	// Data is the key of the content, relative to the prefix. It is empty if there is no content.
	Data  string `json:"data,omitempty"`
	Nonce string `json:"nonce"`
	// Lost is set only in fence.json. It means that this object was missing and had to be recreated, so the earlier
	// minimum mark is lost. Raising all marks clears it.
	Lost bool `json:"lost,omitempty"`
	// Announced is set only in fence.json. It has, by resource, the token of a new holder that has lost a race for the
	// resource's pointer against the old holder. Such a token already counts as the mark, which stops the old holder.
	Announced map[string]int64 `json:"announced,omitempty"`

	etag    string // the ETag of the object that the pointer was read from; empty if there was none
	changed bool   // Data differs from Data in the object that this pointer replaces
}

// Write replaces a resource's content. It is [Store.Update] without reading the old content.
func (s *Store) Write(ctx context.Context, resource string, content []byte) error {
	return s.change(ctx, resource, func(p *pointer) error { return s.putData(ctx, p, content) })
}

// Update presents the token that ctx carries for a resource (fence.WithToken), and replaces the content by the result
// of do. do receives the old content, or nil, and is called again if another writer got there first.
//
// The error matches fence.ErrFenced if the token is rejected, which also cancels its context; fence.ErrNoToken if ctx
// has none; and fence.ErrBusy after many lost races. Other errors are from do or the service. After an error from the
// service, the write may have been applied.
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

// Remove deletes a resource's content, and keeps its mark.
func (s *Store) Remove(ctx context.Context, resource string) error {
	return s.change(ctx, resource, func(p *pointer) error {
		p.Data = ""
		return nil
	})
}

// Seal presents the tokens of ctx without writing content, so that older tokens are rejected from now on. Call it after
// acquiring a lease and before reading the resource. It makes Store a [fence.Sealer].
func (s *Store) Seal(ctx context.Context) error {
	return writer.EachToken(ctx, func(t fence.Token) error {
		return s.swap(ctx, t, func(*pointer) error { return nil })
	})
}

// Read returns a resource's current content, or nil if there is none.
func (s *Store) Read(ctx context.Context, resource string) ([]byte, error) {
	if err := lease.CheckName("resource", resource); err != nil {
		return nil, err
	}
	for range maxRaces {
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

// Mark returns a resource's mark, or the minimum mark if that is higher.
func (s *Store) Mark(ctx context.Context, resource string) (fence.Mark, error) {
	if err := lease.CheckName("resource", resource); err != nil {
		return fence.Mark{}, err
	}
	p, err := s.pointer(ctx, resource)
	if err != nil {
		return fence.Mark{}, err
	}
	guard, err := s.readGuard(ctx)
	if err != nil {
		return fence.Mark{}, err
	}
	return effectiveMark(guard, p, resource), nil
}

// effectiveMark returns the mark that applies to a resource. p is the resource's own mark object, and guard is the
// content of fence.json. The result is the highest of:
//
//   - the mark in p;
//   - the minimum mark;
//   - the token that a new holder has recorded in fence.json (Announced), after it lost a race to replace p.
func effectiveMark(guard, p pointer, resource string) fence.Mark {
	if floor := max(guard.Number, guard.Announced[resource]); p.Number < floor {
		return fence.Mark{Number: floor}
	}
	return p.Mark
}

// change applies edit to the pointer that holds a resource's mark and its content's key, and stores the result. It does
// so only if the guard admits the token that ctx carries for the resource.
func (s *Store) change(ctx context.Context, resource string, edit func(*pointer) error) error {
	return writer.WithToken(ctx, resource, func(t fence.Token) error { return s.swap(ctx, t, edit) })
}

// swap compares a token with the mark, applies change to a copy of the pointer, and stores the copy unless the pointer
// has changed meanwhile. If it has, swap starts over.
func (s *Store) swap(ctx context.Context, t fence.Token, change func(*pointer) error) error {
	if err := writer.Check(t); err != nil {
		return err
	}
	for range maxRaces {
		// Read the resource's pointer first, and the minimum mark in fence.json second. A concurrent raise of all marks
		// works in the opposite order, so either it finds this pointer and raises it, or this writer sees the new
		// minimum mark.
		p, err := s.pointer(ctx, t.Resource)
		if err != nil {
			return err
		}
		guard, err := s.installed(ctx)
		if err != nil {
			return err
		}
		mark, err := writer.Admit(t, effectiveMark(guard, p, t.Resource))
		if err != nil {
			return err
		}
		if p.etag == "" {
			// The resource has no object for its mark (its pointer) yet. Create one without content and start over,
			// which reads the minimum mark again. A concurrent raise of all marks visits only existing pointers. It
			// could therefore miss a first write that created the pointer and stored content in one step.
			if err := s.putPointer(ctx, &pointer{Resource: t.Resource, Mark: mark}); err != nil && err != errLostRace {
				return err
			}
			continue
		}
		next := p
		next.Resource, next.Mark = t.Resource, mark
		if err = change(&next); err == nil {
			err = s.replacePointer(ctx, p, next)
		}
		if err == nil && guard.Announced[t.Resource] != 0 {
			s.withdraw(ctx, t.Resource, t.Number)
		}
		if err != errLostRace && err != errMoved {
			return err
		}
		if t.Number > max(p.Number, guard.Announced[t.Resource]) {
			s.announce(ctx, t.Resource, t.Number)
		}
	}
	return errContended
}

// replacePointer replaces old by next, and deletes the content that is no longer referenced.
func (s *Store) replacePointer(ctx context.Context, old, next pointer) error {
	next.changed = next.Data != old.Data
	unused := old.Data
	err := s.putPointer(ctx, &next)
	if err == errLostRace {
		unused = next.Data
	} else if err != nil {
		return err
	}
	if next.changed && unused != "" {
		_ = s.remove(ctx, unused) // a failure only wastes space
	}
	return err
}

// modify changes the object at key, which is a resource's pointer or fence.json. It starts over if another writer
// replaces the object first. If change returns false, modify writes nothing and reports false.
func (s *Store) modify(ctx context.Context, key string, change func(*pointer) bool) (bool, error) {
	for range maxRaces {
		p, err := s.readPointer(ctx, key)
		if err != nil || !change(&p) {
			return false, err
		}
		if err := s.putAt(ctx, key, &p); err != errLostRace {
			return true, err
		}
	}
	return false, errContended
}

var (
	// errLostRace means that another writer has replaced the object since it was read.
	errLostRace = errors.New("the pointer has changed")
	// errMoved means that another writer replaced a resource's content between the reads of its key and of the content
	// itself.
	errMoved = errors.New("the content has moved")
	// errCondition means that conditional writes kept failing although nobody changed the object.
	errCondition = fmt.Errorf("%w: the service keeps responding 409 or 412 although the ETag is current", fence.ErrBusy)
	errContended = fmt.Errorf("%w: lost %d races with other writers", fence.ErrBusy, maxRaces)
)

// pointer reads the object that holds a resource's mark and its content's key. The result is zero if the resource was
// never written.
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

// readGuard reads fence.json, which holds the minimum mark. The result's etag is empty if the guard is not installed.
func (s *Store) readGuard(ctx context.Context) (pointer, error) { return s.readPointer(ctx, guardKey) }

// putPointer stores p as its resource's pointer, unless that has changed since p was read. Its errors are those of
// putAt.
func (s *Store) putPointer(ctx context.Context, p *pointer) error {
	return s.putAt(ctx, markPrefix+writer.FileName(p.Resource), p)
}

// putAt replaces the object that p was read from. After errLostRace, p was not stored, and nothing refers to its data.
// After any other error, it may have been stored.
func (s *Store) putAt(ctx context.Context, key string, p *pointer) error {
	p.Nonce = rand.Text()
	text, err := json.Marshal(p)
	if err != nil {
		return err
	}
	var inDoubt error
	for n := 1; ; n++ {
		// Wrap the body in a MultiReader, which hides Seek and so stops minio-go from retrying. If the first attempt
		// succeeded and its response was lost, a retry would fail its condition, and the success would look like a lost
		// race.
		failure := s.put(ctx, key, io.MultiReader(bytes.NewReader(text)), len(text), p.etag)
		if failure == nil || permanent(failure) {
			return failure
		}
		if failure != errLostRace && !throttled(failure) {
			inDoubt = failure
		}
		now, err := s.readPointer(ctx, key)
		switch {
		case err != nil:
			return errors.Join(inDoubt, err)
		case now.Nonce == p.Nonce, p.changed && p.Data != "" && p.Data == now.Data:
			// The PUT has succeeded despite its error: the object is p, or a later pointer that still refers to the
			// content that p introduced.
			return nil
		case now.etag != p.etag && p.changed && inDoubt != nil:
			// The object has changed, but this PUT may have been applied before another writer replaced it. The outcome
			// is unknown.
			return inDoubt
		case now.etag != p.etag:
			return errLostRace
		case n == putAttempts:
			if failure == errLostRace {
				failure = fmt.Errorf("%s: %w", s.url(key), errCondition)
			}
			return cmp.Or(inDoubt, failure)
		}
		if err := backoff(ctx, n); err != nil {
			return errors.Join(inDoubt, err)
		}
	}
}

// putData uploads content under a new key, and sets p.Data to that key. It succeeds only if the new object is known to
// exist, because the caller then deletes the old content.
func (s *Store) putData(ctx context.Context, p *pointer, content []byte) error {
	p.Data = fmt.Sprintf("%s%s/%015d-%s", dataPrefix, writer.FileName(p.Resource), p.Number, rand.Text())
	for n := 1; ; n++ {
		if err := s.put(ctx, p.Data, bytes.NewReader(content), len(content), ""); err != errLostRace {
			return err
		}
		// The PUT was refused as if the key existed. The key is random, so if the object does exist, an earlier attempt
		// of this upload has created it, and that counts as success.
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
