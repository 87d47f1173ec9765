//go:build unix

package files

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/lost"
	"github.com/highwater/highwater/fence/internal/writer"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// Dir is a guarded directory. It is safe for use by many goroutines and
// processes at once.
type Dir struct{ path string }

// What a guarded directory has.
const (
	guardFile = "fence.json"
	dataDir   = "data"
	markDir   = "marks"
	lockDir   = "locks"
	leastLock = ".least" // in lockDir; it guards guardFile
)

// guard is what a guarded directory says of itself.
type guard struct {
	Version int `json:"version"` // the form of the directory
	// Least is what names without a mark start at.
	Least lease.Token `json:"least"`
	// Lost keeps the evidence of lost marks across a reset, until all marks are raised.
	Lost bool `json:"lost,omitempty"`
}

// ErrNotInstalled says that the directory has no guard.
var ErrNotInstalled = hint.With(errors.New("the directory has no guard"), "run highwater fence install TARGET")

// DefaultLockTimeout is how long a writer waits for one that is at work, unless
// its context ends before.
const DefaultLockTimeout = 3 * time.Second

// Open opens a directory that Install has prepared.
func Open(dir string) (*Dir, error) {
	path, err := filepath.Abs(dir) // wherever the process goes
	if err != nil {
		return nil, err
	}
	d := &Dir{path}
	_, err = d.guard()
	return d, err
}

func (d *Dir) guard() (g guard, err error) {
	path := filepath.Join(d.path, guardFile)
	switch err := getJSON(path, &g); {
	case errors.Is(err, fs.ErrNotExist) && used(d.path):
		return g, lost.RaiseError(ErrNotInstalled, path+" is missing, which held the minimum mark")
	case errors.Is(err, fs.ErrNotExist):
		return g, ErrNotInstalled
	case errors.Is(err, errCorrupt), err == nil && g.Version != 1:
		return g, fmt.Errorf("%s is corrupt or has an unsupported version", path)
	default:
		return g, err
	}
}

// File is a resource's file in the hands of a writer that was let in. It changes
// nothing after the function that it was given to has returned.
type File struct {
	dir  *Dir
	name string

	mu    sync.Mutex // held while the file is changed
	ended bool
}

// Read returns the content; nil where there is none.
func (f *File) Read() ([]byte, error) { return f.dir.read(f.name) }

// Replace replaces the content. When it returns nil, the new one is on the disk.
func (f *File) Replace(content io.Reader) error {
	return f.change(func() error { return replace(filepath.Join(f.dir.path, dataDir), f.name, content) })
}

// Remove removes the file. The mark stays.
func (f *File) Remove() error {
	return f.change(func() error { return remove(filepath.Join(f.dir.path, dataDir), f.name) })
}

// change is for one goroutine at a time, and for none once the lock is to be let go.
func (f *File) change(do func() error) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.ended {
		return errors.New("the update of " + f.name + " has already finished")
	}
	return do()
}

func (f *File) end() {
	f.mu.Lock()
	f.ended = true
	f.mu.Unlock()
}

// Update lets do work on a resource's file with the token that ctx carries for it
// (fence.WithToken). The mark is raised and durable before do is called, and
// stays so whatever do returns. Errors are a *fence.StaleTokenError or a
// *fence.ConflictError, which have cancelled the token's context, fence.ErrNoToken,
// fence.ErrBusy if another writer is at work for longer than DefaultLockTimeout,
// what do returns, or the file system's. If do has left a goroutine that is
// replacing the file, Update waits for it.
func (d *Dir) Update(ctx context.Context, resource string, do func(*File) error) error {
	return writer.WithToken(ctx, resource, func(t fence.Token) error { return d.update(ctx, t, do) })
}

// Write replaces the content of a resource's file. It is Update with Replace.
func (d *Dir) Write(ctx context.Context, resource string, content []byte) error {
	return d.Update(ctx, resource, func(f *File) error { return f.Replace(bytes.NewReader(content)) })
}

// Remove removes a resource's file. The mark stays.
func (d *Dir) Remove(ctx context.Context, resource string) error {
	return d.Update(ctx, resource, (*File).Remove)
}

// Seal shows the tokens of ctx to the guard and writes nothing: from then on
// older ones are refused. A holder calls it right after it has acquired a lease,
// before it reads what it will work on.
func (d *Dir) Seal(ctx context.Context) error {
	return writer.EachToken(ctx, func(t fence.Token) error {
		return d.update(ctx, t, func(*File) error { return nil })
	})
}

// Read returns the content of a resource's file as it is now; nil where there is
// none.
func (d *Dir) Read(resource string) ([]byte, error) {
	if err := lease.CheckName("resource", resource); err != nil {
		return nil, err
	}
	return d.read(writer.FileName(resource))
}

func (d *Dir) read(name string) ([]byte, error) {
	content, err := os.ReadFile(filepath.Join(d.path, dataDir, name))
	return content, ignoreMissing(err)
}

func (d *Dir) update(ctx context.Context, t fence.Token, do func(*File) error) error {
	if err := writer.Check(t); err != nil {
		return err
	}
	name := writer.FileName(t.Resource)
	unlock, err := d.lock(ctx, name)
	if err != nil {
		return err
	}
	defer unlock()
	mark, err := d.mark(name)
	if err != nil {
		return err
	}
	next, err := writer.Admit(t, mark)
	// A token that equals the minimum mark needs a file too: content without one looks like a lost mark.
	if err == nil && (next != mark || mark.Holder == "" && !d.hasMark(name)) {
		err = d.setMark(t.Resource, next)
	}
	if err != nil {
		return err
	}
	f := &File{dir: d, name: name}
	defer f.end()
	return do(f)
}

// stored is a mark as its file has it.
type stored struct {
	Resource string `json:"resource"`
	fence.Mark
}

// stored reads a mark's file, if there is one. A mark that cannot be read refuses
// everybody: it is not taken for none.
func (d *Dir) stored(name string) (m stored, err error) {
	path := filepath.Join(d.path, markDir, name)
	if err = getJSON(path, &m); err == nil && !lease.Token(m.Number).Valid() {
		err = fmt.Errorf("%s %w: it has no token", path, errCorrupt)
	}
	if errors.Is(err, errCorrupt) {
		err = hint.With(err, "run highwater fence raise TARGET --from-authority, then remove this file")
	}
	return m, ignoreMissing(err)
}

// mark is the mark of a resource, or the least mark where that is larger.
func (d *Dir) mark(name string) (fence.Mark, error) {
	m, err := d.stored(name)
	if err != nil {
		return fence.Mark{}, err
	}
	g, err := d.guard()
	if err != nil {
		return fence.Mark{}, err
	}
	if m.Number < int64(g.Least) {
		return fence.Mark{Number: int64(g.Least)}, nil
	}
	return m.Mark, nil
}

func (d *Dir) setMark(resource string, m fence.Mark) error {
	dir := filepath.Join(d.path, markDir)
	err := putJSON(dir, writer.FileName(resource), stored{resource, m})
	if errors.Is(err, fs.ErrNotExist) {
		return lost.RaiseError(fs.ErrNotExist, dir+" is missing")
	}
	return err
}

// lock takes the lock of a resource, at most for DefaultLockTimeout. Lock files
// are never removed nor replaced: two writers would hold two locks.
func (d *Dir) lock(ctx context.Context, name string) (unlock func(), err error) {
	f, err := openLock(filepath.Join(d.path, lockDir), name)
	if err != nil {
		return nil, explainDenied(err)
	}
	busy := &fence.BusyError{Cause: fmt.Errorf("another writer has locked %s", f.Name())}
	ctx, cancel := context.WithTimeoutCause(ctx, DefaultLockTimeout, busy)
	defer cancel()
	for pause := time.Millisecond; ; pause = min(2*pause, 50*time.Millisecond) {
		err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
		if err == nil {
			return func() { f.Close() }, nil
		}
		if err != syscall.EWOULDBLOCK && err != syscall.EINTR {
			f.Close()
			return nil, fmt.Errorf("lock %s: %w", f.Name(), err)
		}
		select {
		case <-ctx.Done():
			f.Close()
			return nil, context.Cause(ctx)
		case <-time.After(pause):
		}
	}
}
