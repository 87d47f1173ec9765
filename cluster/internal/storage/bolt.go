package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"os"
	"path/filepath"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/highwater/highwater/internal/platform"
)

// stableBucket is where raft-boltdb keeps a stable store, and so where released versions read it.
var stableBucket = []byte("conf")

// stableDB is raft-boltdb's stable store format, with transactions that can set several keys.
type stableDB struct{ *bbolt.DB }

type keyValue struct{ key, value []byte }

// openStableDB opens or creates the file. Bolt does not sync the directory entry of a new one.
func openStableDB(path string) (*stableDB, error) {
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{Timeout: lockTimeout})
	if err != nil {
		return nil, err
	}
	if err := syncDir(filepath.Dir(path)); err != nil {
		db.Close()
		return nil, err
	}
	return &stableDB{db}, nil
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
	fresh := !exists(path)
	b, err := raftboltdb.New(raftboltdb.Options{
		Path:        path,
		BoltOptions: &bbolt.Options{Timeout: lockTimeout},
	})
	if err != nil {
		return nil, err
	}
	if fresh {
		if err := syncDir(filepath.Dir(path)); err != nil {
			b.Close()
			return nil, err
		}
	}
	return b, nil
}

// A Bolt file starts with two checksummed meta pages, written alternately (type Meta in bbolt v1.4.3).
const (
	boltPageHeader = 16
	boltMetaSize   = 64 // the third field is the page size, the last is the checksum
	boltMagic      = 0xed0cdaed
)

// checkBoltMeta rejects a file with a corrupt meta page. Bolt would fall back to the other page and silently
// lose the last write: a vote, or acknowledged entries.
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
		return nil // in use; opening it reports that
	}
	if info, err := f.Stat(); err != nil || info.Size() == 0 {
		return err // Bolt initializes an empty file
	}
	meta, at := make([]byte, boltMetaSize), int64(boltPageHeader)
	for i := range 2 {
		if _, err := f.ReadAt(meta, at); err != nil {
			return err
		}
		sum := fnv.New64a()
		sum.Write(meta[:boltMetaSize-8])
		if binary.NativeEndian.Uint32(meta) != boltMagic ||
			binary.NativeEndian.Uint64(meta[boltMetaSize-8:]) != sum.Sum64() {
			return fmt.Errorf("meta page %d checksum mismatch", i)
		}
		at += int64(binary.NativeEndian.Uint32(meta[8:])) // the next page
	}
	return nil
}
