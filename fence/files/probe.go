//go:build unix

package files

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"sync"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/fence/internal/writer"
	"github.com/highwater/highwater/lease"
)

// Prober is the conform.Target for a guarded directory. Close removes the files that it wrote.
type Prober struct {
	dir     *Dir
	written sync.Map // has a key for each resource that was written, for Close
}

// Probe opens a guarded directory for the conformance check.
func Probe(dir string) (*Prober, error) {
	d, err := Open(dir)
	if err != nil {
		return nil, err
	}
	return &Prober{dir: d}, nil
}

// About implements conform.Target.
func (p *Prober) About(context.Context) (conform.About, error) {
	s, err := Status(p.dir.path)
	return conform.About{Server: "files", Marks: "files in " + p.dir.path + "/" + markDir, Level: s.Level,
		Findings: s.Findings}, err
}

// Paths implements conform.Target.
func (p *Prober) Paths() []string { return []string{"replace", "read and replace"} }

// Write implements conform.Target.
func (p *Prober) Write(ctx context.Context, path, resource, value string, tokens ...fence.Token) error {
	p.written.Store(resource, true)
	return refused(p.dir.Update(fence.WithToken(ctx, tokens...), resource, func(f *File) error {
		if path == "read and replace" {
			if _, err := f.Read(); err != nil {
				return err
			}
		}
		return f.Replace(strings.NewReader(value))
	}))
}

// Open implements conform.Opener.
func (p *Prober) Open(ctx context.Context, resource, value string, tokens ...fence.Token) (conform.Pending, error) {
	p.written.Store(resource, true)
	return conform.Hold(func(inside func() error) error {
		return refused(p.dir.Update(fence.WithToken(ctx, tokens...), resource, func(f *File) error {
			if err := inside(); err != nil {
				return err
			}
			return f.Replace(strings.NewReader(value))
		}))
	})
}

// Delete implements conform.Deleter.
func (p *Prober) Delete(ctx context.Context, resource string, tokens ...fence.Token) error {
	return refused(p.dir.Remove(fence.WithToken(ctx, tokens...), resource))
}

// Seal implements conform.Target.
func (p *Prober) Seal(ctx context.Context, token fence.Token) error {
	return refused(p.dir.Seal(fence.WithToken(ctx, token)))
}

// Read implements conform.Target.
func (p *Prober) Read(_ context.Context, resource string) (string, error) {
	content, err := p.dir.Read(resource)
	return string(content), err
}

// Mark implements conform.Target.
func (p *Prober) Mark(_ context.Context, resource string) (fence.Mark, error) {
	return p.dir.Mark(resource)
}

// Close implements conform.Target.
func (p *Prober) Close() error {
	var all error
	for r := range p.written.Range {
		resource := r.(string)
		name := writer.FileName(resource)
		all = errors.Join(all, remove(filepath.Join(p.dir.path, dataDir), name))
		if conform.IsProbe(resource) {
			all = errors.Join(all, remove(filepath.Join(p.dir.path, markDir), name))
		}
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
