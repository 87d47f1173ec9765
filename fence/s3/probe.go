package s3

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/fence/internal/writer"
	"github.com/highwater/highwater/lease"
)

// Prober is the conform.Target for a guarded prefix. Close removes the content that it wrote.
type Prober struct {
	store   *Store
	written sync.Map // has a key for each resource that was written, for Close
}

// Probe opens a guarded prefix for the conformance check.
func Probe(ctx context.Context, s *Store) (*Prober, error) {
	if _, err := s.installed(ctx); err != nil {
		return nil, err
	}
	return &Prober{store: s}, nil
}

// About implements conform.Target. It tests conditional writes on a scratch object.
func (p *Prober) About(ctx context.Context) (conform.About, error) {
	state, err := p.store.Status(ctx)
	if err != nil {
		return conform.About{}, err
	}
	broken, err := p.store.tryConditions(ctx)
	if broken != "" {
		state.Findings = slices.Insert(state.Findings, 0,
			fence.Finding{Effect: fence.Broken, Subject: "the store", Text: broken})
	}
	return conform.About{
		Server: "S3 at " + p.store.client.EndpointURL().Host, Marks: "objects under " + p.store.url(markPrefix),
		Level: fence.LevelOf(state.Level, state.Findings), Findings: state.Findings,
	}, err
}

// Paths implements conform.Target.
func (p *Prober) Paths() []string { return []string{"write", "update"} }

// Write implements conform.Target.
func (p *Prober) Write(ctx context.Context, path, resource, value string, tokens ...fence.Token) error {
	p.written.Store(resource, true)
	ctx = fence.WithToken(ctx, tokens...)
	if path == "update" {
		return refused(p.store.Update(ctx, resource, func([]byte) ([]byte, error) { return []byte(value), nil }))
	}
	return refused(p.store.Write(ctx, resource, []byte(value)))
}

// Open implements conform.Opener. It seals the tokens before it begins the write, as a holder would. In S3 a write
// raises the mark only when it completes, so an open write alone would not reject older tokens.
func (p *Prober) Open(ctx context.Context, resource, value string, tokens ...fence.Token) (conform.Pending, error) {
	p.written.Store(resource, true)
	ctx = fence.WithToken(ctx, tokens...)
	if err := p.store.Seal(ctx); err != nil {
		return nil, refused(err)
	}
	return conform.Hold(func(inside func() error) error {
		return refused(p.store.Update(ctx, resource, func([]byte) ([]byte, error) {
			return []byte(value), inside()
		}))
	})
}

// Delete implements conform.Deleter.
func (p *Prober) Delete(ctx context.Context, resource string, tokens ...fence.Token) error {
	return refused(p.store.Remove(fence.WithToken(ctx, tokens...), resource))
}

// Seal implements conform.Target.
func (p *Prober) Seal(ctx context.Context, token fence.Token) error {
	return refused(p.store.Seal(fence.WithToken(ctx, token)))
}

// Read implements conform.Target.
func (p *Prober) Read(ctx context.Context, resource string) (string, error) {
	content, err := p.store.Read(ctx, resource)
	return string(content), err
}

// Mark implements conform.Target.
func (p *Prober) Mark(ctx context.Context, resource string) (fence.Mark, error) {
	return p.store.Mark(ctx, resource)
}

// Close implements conform.Target.
func (p *Prober) Close() error {
	ctx := context.Background()
	var all error
	for r := range p.written.Range {
		resource := r.(string)
		at, err := p.store.pointer(ctx, resource)
		data := at.Data
		switch {
		case err != nil:
		case conform.IsProbe(resource):
			p.store.withdraw(ctx, resource, int64(lease.MaxToken))
			err = p.store.remove(ctx, markPrefix+writer.FileName(resource))
		case data != "":
			at.Data = ""
			err = p.store.putPointer(ctx, &at)
		}
		if err == nil && data != "" {
			err = p.store.remove(ctx, data)
		}
		all = errors.Join(all, err)
	}
	return all
}

// refused makes the error for an invalid token or name match conform.ErrRefused. It returns other errors unchanged.
func refused(err error) error {
	if errors.Is(err, lease.ErrBadRequest) {
		return errors.Join(conform.ErrRefused, err)
	}
	return err
}
