package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"sync"

	"github.com/mattn/go-isatty"

	"github.com/highwater/highwater/internal/hint"
)

func isTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	return ok && isatty.IsTerminal(f.Fd())
}

func isPipe(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode()&os.ModeNamedPipe != 0
}

// pipeReads holds the results of readOnce.
var pipeReads sync.Map

// readOnce calls read the first time that it is given source, and returns the cached result afterwards. A pipe with
// credentials can be read only once, but a command may need them for several clients, one for each endpoint.
func readOnce[T any](source any, read func() (T, error)) (T, error) {
	first, _ := pipeReads.LoadOrStore(source, sync.OnceValues(read))
	return first.(func() (T, error))()
}

// spool is a temporary file that holds the contents of a pipe, so that they can be verified before they are used.
type spool struct {
	*os.File
	unlinked bool
}

func newSpool() (spool, error) {
	f, err := os.CreateTemp("", "highwater-*")
	if err != nil {
		return spool{}, hint.With(err, "a pipe needs a temporary file; set TMPDIR to a writable directory")
	}
	// Unlink the file at once, so that nothing is left behind if SIGPIPE kills the process. On Windows this fails, and
	// Close deletes the file.
	return spool{f, os.Remove(f.Name()) == nil}, nil
}

// Close deletes the file.
func (s spool) Close() error {
	if !s.unlinked {
		defer os.Remove(s.Name())
	}
	return s.File.Close()
}

// openRereadable opens path for reading and seeking. A regular file is opened directly, and a pipe is first copied to a
// temporary file. The path "-" selects stdin.
func openRereadable(ctx context.Context, path string) (_ io.ReadSeekCloser, err error) {
	source := os.Stdin
	if path != "-" {
		if source, err = os.Open(path); err != nil {
			return nil, err
		}
		if info, err := source.Stat(); err == nil && info.Mode().IsRegular() {
			return source, nil
		}
		defer source.Close()
	}
	if info, err := source.Stat(); err == nil && info.Mode()&(os.ModeDevice|os.ModeDir) != 0 {
		return nil, fmt.Errorf("%s: must be a file or a pipe, not a terminal, a device or a directory", path)
	}
	s, err := newSpool()
	if err != nil {
		return nil, err
	}
	copied := make(chan error, 1)
	// Copy in a goroutine, so that this function can return when ctx ends. A read from stdin cannot be cancelled.
	go func() {
		_, err := io.Copy(s, source)
		if err == nil {
			_, err = s.Seek(0, io.SeekStart)
		}
		copied <- err
	}()
	select {
	case err = <-copied:
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}
