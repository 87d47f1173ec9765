// Package store keeps the proxy's durable state in a bbolt file: each resource's mark, the resources that may have a
// request in flight, and the record of resets. A method that changes the file returns after the fsync.
package store

import (
	"bytes"
	"encoding/json/v2"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	bolt "go.etcd.io/bbolt"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/resets"
	"github.com/highwater/highwater/lease"
)

// Store is an open state directory. It is safe for concurrent use, but the caller serializes the changes to any one
// resource.
type Store struct {
	db      *bolt.DB
	path    string
	created bool
	health

	least   atomic.Int64
	leastMu sync.Mutex // held while the minimum mark changes, so that the field least matches the file

	writes chan write
	close  func()
	closed chan struct{}
	writer sync.WaitGroup
}

// write is a change that waits for the next commit.
type write struct {
	change func(*bolt.Tx) error
	done   chan error
}

// Path returns the absolute path of the file.
func (s *Store) Path() string { return s.path }

// Close releases the file. Later changes fail.
func (s *Store) Close() error {
	s.close()
	s.writer.Wait()
	return s.db.Close()
}

// update applies a change and waits for the fsync.
func (s *Store) update(change func(*bolt.Tx) error) error {
	w := write{change, make(chan error, 1)}
	err := errors.New("it is closed")
	select {
	case s.writes <- w:
		err = <-w.done
	case <-s.closed:
	}
	if err != nil {
		return &lease.Error{Code: lease.CodeInternal, Applied: lease.AppliedNo,
			Detail: "the guard's state could not be written: " + err.Error()}
	}
	return nil
}

// commitLoop commits changes. Changes that arrive during a commit share the next commit. (bbolt's Batch would delay
// each change by a timer.)
func (s *Store) commitLoop() {
	for {
		var batch []write
		select {
		case <-s.closed:
			return
		case w := <-s.writes:
			batch = append(batch, w)
		}
		for more := true; more; {
			select {
			case w := <-s.writes:
				batch = append(batch, w)
			default:
				more = false
			}
		}
		err := s.db.Update(func(tx *bolt.Tx) error {
			for _, w := range batch {
				if err := w.change(tx); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			s.failure.Store(&err)
		}
		for _, w := range batch {
			w.done <- err
		}
	}
}

// Mark returns a resource's stored mark, which is zero if it has none. It ignores [Store.Least].
func (s *Store) Mark(resource string) (m fence.Mark, err error) {
	err = s.db.View(func(tx *bolt.Tx) error {
		m.Number, m.Holder, err = get(tx.Bucket(marksBucket), resource)
		return err
	})
	return m, err
}

// EachMark calls visit for every stored mark, in the order of names.
func (s *Store) EachMark(visit func(resource string, token int64)) error {
	return s.db.View(func(tx *bolt.Tx) error { return each(tx.Bucket(marksBucket), visit) })
}

// Put stores a resource's mark, unless m is zero. In the same commit it stores the token of the resource's requests in
// flight, unless inFlight is zero.
func (s *Store) Put(resource string, m fence.Mark, inFlight int64) error {
	return s.update(func(tx *bolt.Tx) (err error) {
		if m.Number != 0 {
			err = put(tx.Bucket(marksBucket), resource, m.Number, m.Holder)
		}
		if err == nil && inFlight != 0 {
			err = put(tx.Bucket(inFlightBucket), resource, inFlight, "")
		}
		return err
	})
}

// EachInFlight calls visit for every resource that is recorded as having requests in flight.
func (s *Store) EachInFlight(visit func(resource string, token int64)) error {
	return s.db.View(func(tx *bolt.Tx) error { return each(tx.Bucket(inFlightBucket), visit) })
}

// ClearInFlight records that the resources have no requests in flight.
func (s *Store) ClearInFlight(resources []string) error {
	return s.update(func(tx *bolt.Tx) error {
		for _, resource := range resources {
			if err := tx.Bucket(inFlightBucket).Delete([]byte(resource)); err != nil {
				return err
			}
		}
		return nil
	})
}

// Least returns the minimum mark, which applies to every resource whose own mark is lower or missing.
func (s *Store) Least() int64 { return s.least.Load() }

// RaiseLeast raises the minimum mark, and returns the number of stored marks that this affects.
func (s *Store) RaiseLeast(to int64) (raised int64, err error) {
	s.leastMu.Lock()
	defer s.leastMu.Unlock()
	err = s.update(func(tx *bolt.Tx) error {
		least, _, err := get(tx.Bucket(settingsBucket), leastKey)
		if err != nil || to <= least {
			return err
		}
		err = each(tx.Bucket(marksBucket), func(_ string, token int64) {
			if token < to {
				raised++
			}
		})
		return errors.Join(err, put(tx.Bucket(settingsBucket), leastKey, to, ""))
	})
	if err != nil {
		return 0, err
	}
	s.least.Store(max(s.least.Load(), to))
	return raised, nil
}

// LowerLeast lowers the minimum mark if it still equals from, and reports whether it did.
func (s *Store) LowerLeast(from, to int64) (bool, error) {
	s.leastMu.Lock()
	defer s.leastMu.Unlock()
	if s.least.Load() != from {
		return false, nil
	}
	err := s.update(func(tx *bolt.Tx) error { return put(tx.Bucket(settingsBucket), leastKey, to, "") })
	if err == nil {
		s.least.Store(to)
	}
	return err == nil, err
}

// RecordReset appends to the record of resets.
func (s *Store) RecordReset(entry fence.ResetRecord) error {
	text, err := json.Marshal(entry)
	if err != nil {
		return err
	}
	return s.update(func(tx *bolt.Tx) error {
		n, err := tx.Bucket(settingsBucket).NextSequence()
		if err != nil {
			return err
		}
		return put(tx.Bucket(settingsBucket), fmt.Sprintf("%s%020d", resetPrefix, n), 0, string(text))
	})
}

// RecentResets returns the latest resets, newest first.
func (s *Store) RecentResets() (all []fence.ResetRecord, err error) {
	err = s.db.View(func(tx *bolt.Tx) error {
		return tx.Bucket(settingsBucket).ForEach(func(key, record []byte) error {
			if !bytes.HasPrefix(key, []byte(resetPrefix)) {
				return nil
			}
			_, text, err := decodeRecord(key, record)
			if err != nil {
				return err
			}
			all = append(all, fence.ResetRecord{})
			return json.Unmarshal([]byte(text), &all[len(all)-1])
		})
	})
	return resets.Recent(all), err
}
