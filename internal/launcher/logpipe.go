//go:build unix

package launcher

import (
	"bytes"
	"errors"
	"os"
	"sync"
)

// logPipe copies a node's output from a pipe to its log file, like a log collector. It outlives the node's processes.
type logPipe struct {
	in      *os.File   // the end that the node writes to
	blocked sync.Mutex // held to stop the copying, as if a log collector had stalled
	copied  chan error
}

func newLogPipe(path string) (*logPipe, error) {
	file, err := openLog(path)
	if err != nil {
		return nil, err
	}
	out, in, err := os.Pipe()
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	p := &logPipe{in: in, copied: make(chan error, 1)}
	go func() {
		var failed error // reading continues after a failed write, or a full disk would block the node
		for buffer := make([]byte, 32<<10); ; {
			n, err := out.Read(buffer)
			if err != nil {
				p.copied <- errors.Join(failed, out.Close(), file.Close())
				return
			}
			p.blocked.Lock()
			if _, err := file.Write(bytes.ReplaceAll(buffer[:n], []byte{0}, nil)); err != nil {
				failed = err
			}
			p.blocked.Unlock()
		}
	}()
	return p, nil
}

// block stops reading and fills the pipe, so that the node's next write blocks until unblock is called.
func (p *logPipe) block() (unblock func()) {
	p.blocked.Lock()
	var filler sync.WaitGroup
	// Fill the pipe with NUL bytes, which are not copied to the log. 32 pages are enough: a pipe holds 16, and a read
	// in progress takes another 32 KiB. With many more, draining the pipe on a busy machine would take longer than a
	// test allows for ending the fault.
	filler.Go(func() { _, _ = p.in.Write(make([]byte, 32*os.Getpagesize())) })
	return func() {
		p.blocked.Unlock()
		filler.Wait()
	}
}

// close waits until everything is copied. The node must have exited.
func (p *logPipe) close() error { return errors.Join(p.in.Close(), <-p.copied) }
