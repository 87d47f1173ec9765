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
	"github.com/highwater/highwater/fence/internal/cancel"
	"github.com/highwater/highwater/fence/internal/lost"
	"github.com/highwater/highwater/fence/internal/writer"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// Dir is a guarded directory. It is safe for concurrent use, also by several processes.
type Dir struct{ path string }

// The entries of a guarded directory.
const (
	guardFile = "fence.json"
	dataDir   = "data"
	markDir   = "marks"
	lockDir   = "locks"
	guardLock = ".least" // the lock in lockDir for changes to guardFile
)

// guard is the content of guardFile.
type guard struct {
	Version int `json:"version"` // the version of the directory's format
	// Least is the minimum mark, which applies to every resource.
	Least lease.Token `json:"least"`
	// Lost means that mark files were lost. A loss normally shows as a resource's file that has no mark file and is
	// newer than guardFile. A reset rewrites guardFile, which would hide the loss, so the reset first checks for a loss
	// and records it in Lost. Raising all marks clears Lost.
	Lost bool `json:"lost,omitempty"`
}

// ErrNotInstalled means that the directory has no guard.
var ErrNotInstalled = hint.With(errors.New("the directory has no guard"), "run highwater fence install TARGET")

// DefaultLockTimeout is how long a writer waits for another, unless its context ends first.
const DefaultLockTimeout = 3 * time.Second

// Open opens a directory that [Install] has prepared.
func Open(dir string) (*Dir, error) {
	path, err := filepath.Abs(dir) // absolute, in case the working directory changes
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

// File gives an admitted writer access to a resource's file. It cannot change the file after the function that received
// it has returned.
type File struct {
	dir  *Dir
	name string

	mu       sync.Mutex // held while the file is changed
	finished bool
}

// Read returns the content, or nil if the file does not exist.
func (f *File) Read() ([]byte, error) { return f.dir.read(f.name) }

// Replace atomically replaces the content. When it returns nil, the new content is durable.
func (f *File) Replace(content io.Reader) error {
	return f.change(func() error { return replace(filepath.Join(f.dir.path, dataDir), f.name, content) })
}

// Remove removes the file. The mark stays.
func (f *File) Remove() error {
	return f.change(func() error { return remove(filepath.Join(f.dir.path, dataDir), f.name) })
}

// change serializes changes, and rejects them once the update has finished.
func (f *File) change(do func() error) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.finished {
		return errors.New("the update of " + f.name + " has already finished")
	}
	return do()
}

func (f *File) finish() {
	f.mu.Lock()
	f.finished = true
	f.mu.Unlock()
}

// Update presents the token that ctx carries for a resource (fence.WithToken), and calls do with the resource's file
// locked. The raised mark is durable before do is called, and stays raised even if do fails. If do leaves a goroutine
// that is replacing the file, Update waits for it.
//
// The error matches fence.ErrFenced if the token is rejected, which also cancels its context; fence.ErrNoToken if ctx
// has none; and fence.ErrBusy if another writer keeps the lock for DefaultLockTimeout. Other errors are from do or the
// file system.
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

// Seal presents the tokens of ctx without writing data, so that older tokens are rejected from now on. Call it after
// acquiring a lease and before reading the resource. It makes Dir a [fence.Sealer].
func (d *Dir) Seal(ctx context.Context) error {
	return writer.EachToken(ctx, func(t fence.Token) error {
		return cancel.Abandon(ctx, func() error { return d.update(ctx, t, func(*File) error { return nil }) })
	})
}

// Read returns the current content of a resource's file, or nil if there is none.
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
	// Write the mark file if the mark changes, or if the resource has none yet because its token equals the directory's
	// minimum mark. Content without a mark file would look like a lost mark.
	if err == nil && (next != mark || mark.Holder == "" && !d.hasMark(name)) {
		err = d.setMark(t.Resource, next)
	}
	if err != nil {
		return err
	}
	f := &File{dir: d, name: name}
	defer f.finish()
	return do(f)
}

// markRecord is the content of a mark's file.
type markRecord struct {
	Resource string `json:"resource"`
	fence.Mark
}

// readMark reads a mark's file, and returns zero if there is none. An unreadable mark is an error, so that it rejects
// every token.
func (d *Dir) readMark(name string) (m markRecord, err error) {
	path := filepath.Join(d.path, markDir, name)
	if err = getJSON(path, &m); err == nil && !lease.Token(m.Number).Valid() {
		err = fmt.Errorf("%s %w: it has no token", path, errCorrupt)
	}
	if errors.Is(err, errCorrupt) {
		err = hint.With(err, "run highwater fence raise TARGET --from-authority, then remove this file")
	}
	return m, ignoreMissing(err)
}

// mark returns a resource's mark, or the minimum mark if that is higher.
func (d *Dir) mark(name string) (fence.Mark, error) {
	m, err := d.readMark(name)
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
	err := putJSON(dir, writer.FileName(resource), markRecord{resource, m})
	if errors.Is(err, fs.ErrNotExist) {
		return lost.RaiseError(fs.ErrNotExist, dir+" is missing")
	}
	return err
}

// lock takes a lock, waiting for up to DefaultLockTimeout. Lock files are never removed or replaced, because two
// writers could then lock different files.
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
