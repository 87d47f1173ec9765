package store

import (
	"cmp"
	"crypto/rand"
	"errors"
	"io"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	bolt "go.etcd.io/bbolt"
	"golang.org/x/sync/singleflight"
)

const (
	// probeInterval is the least time between two test writes to the disk. It is needed because anyone who reaches the
	// proxy can cause such a write.
	probeInterval = time.Second
	probeTimeout  = 5 * time.Second
	// probeSize is how many bytes a test write must fit on the disk before a failed store counts as writable again.
	probeSize = 64 << 10
)

// health tracks whether the file that stores the marks can be written.
type health struct {
	failure  atomic.Pointer[error] // set by a failed commit, and cleared only by a successful test write
	probes   singleflight.Group
	probedAt time.Time
}

// CheckWritable returns why marks cannot be saved, or nil. It makes a test write, unless there has just been one.
func (s *Store) CheckWritable() error {
	select {
	case <-s.probes.DoChan("", func() (any, error) { s.probe(); return nil, nil }):
	case <-time.After(probeTimeout):
		return errors.New("the disk has not completed a write in " + probeTimeout.String())
	}
	if failure := s.failure.Load(); failure != nil {
		return *failure
	}
	return nil
}

func (s *Store) probe() {
	if time.Since(s.probedAt) < probeInterval {
		return
	}
	s.probedAt = time.Now()
	failure := s.failure.Load()
	// After a failure, first test that the disk has free space. The empty commit that follows cannot show that, because
	// it reuses pages, and so can succeed on a disk that has no room for another mark.
	if failure != nil && s.checkRoom() != nil {
		return
	}
	if s.update(func(*bolt.Tx) error { return nil }) == nil {
		s.failure.CompareAndSwap(failure, nil)
	}
}

// noticeFullDisk tests the disk when the store is opened, and records a failure if the disk is full. A restart would
// otherwise hide that until the next mark fails to be saved.
func (s *Store) noticeFullDisk() {
	if err := s.checkRoom(); errors.Is(err, syscall.ENOSPC) {
		s.failure.Store(&err)
	}
}

func (s *Store) checkRoom() error {
	path := s.path + ".probe"
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = io.CopyN(f, rand.Reader, probeSize) // random, because a file system could compress zeros to nothing
	return cmp.Or(err, f.Sync(), f.Close(), os.Remove(path))
}
