package storage

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/highwater/highwater/internal/durable"
	"github.com/highwater/highwater/internal/platform"
)

// stableBucket is where raft-boltdb keeps a stable store, and so where released versions read it.
var stableBucket = []byte("conf")

// stableDB is raft-boltdb's stable store format, with transactions that can set several keys.
type stableDB struct{ *bbolt.DB }

type keyValue struct{ key, value []byte }

// synced syncs the directory of a Bolt file that was just opened, unless err is set, and returns any error. Bolt does
// not sync the directory entry of a new file.
func synced(path string, file io.Closer, err error) error {
	if err == nil {
		if err = durable.SyncDir(filepath.Dir(path)); err != nil {
			file.Close()
		}
	}
	return err
}

// openStableDB opens or creates the file.
func openStableDB(path string) (*stableDB, error) {
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{Timeout: lockTimeout})
	return &stableDB{db}, synced(path, db, err)
}

func (db *stableDB) get(key []byte) (value []byte, err error) {
	err = db.View(func(tx *bbolt.Tx) error {
		if bucket := tx.Bucket(stableBucket); bucket != nil {
			value = bytes.Clone(bucket.Get(key))
		}
		if value == nil {
			return raftboltdb.ErrKeyNotFound
		}
		return nil
	})
	return value, err
}

// put stores all pairs or none, with two fsyncs.
func (db *stableDB) put(pairs ...keyValue) error {
	return db.Update(func(tx *bbolt.Tx) error {
		bucket, err := tx.CreateBucketIfNotExists(stableBucket)
		if err != nil {
			return err
		}
		for _, p := range pairs {
			if err := bucket.Put(p.key, p.value); err != nil {
				return err
			}
		}
		return nil
	})
}

// openBoltLog opens or creates the log of --log-store bolt.
func openBoltLog(path string) (*raftboltdb.BoltStore, error) {
	b, err := raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: &bbolt.Options{Timeout: lockTimeout}})
	return b, synced(path, b, err)
}

// checkBoltMeta rejects a file with a corrupt meta page or freelist. Bolt would fall back to the other meta page and
// silently lose the last write: a vote, or acknowledged entries.
func checkBoltMeta(path string) error {
	f, err := os.Open(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	if platform.TryLockShared(f) != nil {
		return nil // the file is in use, and opening it will report that
	}
	info, err := f.Stat()
	if err != nil || info.Size() == 0 {
		return err // an empty file is valid, because Bolt initializes it
	}
	if err := durable.CheckBoltMeta(f); err != nil {
		return err
	}
	return checkFreelist(f, info.Size())
}
