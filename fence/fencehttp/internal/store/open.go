package store

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"sync"
	"time"

	bolt "go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/highwater/highwater/internal/durable"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/textfile"
	"github.com/highwater/highwater/lease"
)

// The files of a state directory.
const (
	stateFile = "guard.db"
	KeyFile   = "admin.key"
)

// lockWait is how long Open waits for another process to release the file.
const lockWait = time.Second

// Open opens and verifies the state in a directory. It creates both if they do not exist.
func Open(dir string) (*Store, error) {
	dir, err := filepath.Abs(dir) // absolute, because the proxy's status shows the path
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	info, err := os.Stat(dir)
	if err != nil {
		return nil, err
	}
	// Reject a directory that all users can write to. Allow write access for the group, because Kubernetes gives it
	// that on every volume with fsGroup.
	if info.Mode().Perm()&0o002 != 0 {
		return nil, lease.BadRequest("state-dir", "%s is writable by other users; chmod 700 it, or use a subdirectory", dir)
	}
	path := filepath.Join(dir, stateFile)
	_, err = os.Stat(path)
	created := errors.Is(err, fs.ErrNotExist)
	if created {
		err = create(dir, path)
	}
	if err != nil {
		return nil, err
	}
	s := &Store{path: path, created: created, writes: make(chan write), closed: make(chan struct{})}
	s.close = sync.OnceFunc(func() { close(s.closed) })
	if s.db, err = openFile(path); err != nil {
		return nil, err
	}
	if err := s.db.View(s.load); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", path, err), s.db.Close())
	}
	s.noticeFullDisk()
	s.writer.Go(s.commitLoop)
	return s, nil
}

// AdminKey returns the key that authorizes changes to marks. If there is none, it generates a key with at least 128
// random bits.
func (s *Store) AdminKey() (string, error) {
	path := filepath.Join(filepath.Dir(s.Path()), KeyFile)
	text, err := textfile.Read(path)
	if errors.Is(err, fs.ErrNotExist) {
		key := rand.Text()
		return key, os.WriteFile(path, []byte(key+"\n"), 0o600)
	}
	if err != nil {
		return "", err
	}
	key := strings.TrimSpace(string(text))
	if len(key) < 26 {
		return "", hint.With(fmt.Errorf("%s: line 1: the key must have at least 26 characters", path),
			"remove the file to generate a new key")
	}
	return key, nil
}

// create initializes the file under a temporary name. An empty file at path therefore always means lost data.
func create(dir, path string) error {
	if _, err := os.Stat(filepath.Join(dir, KeyFile)); err == nil {
		return hint.With(fmt.Errorf("%s is missing, but %s exists", path, KeyFile),
			"the marks are lost: restore it, or remove %s and start on a private --listen address; either way, "+
				"run highwater fence raise URL --from-authority before writers can connect", filepath.Join(dir, KeyFile))
	}
	temporary := path + "." + rand.Text() // random, in case a crash left an earlier temporary file
	db, err := openFile(temporary)
	if err != nil {
		return errors.Join(err, os.Remove(temporary))
	}
	err = db.Update(func(tx *bolt.Tx) error {
		for _, name := range [][]byte{marksBucket, inFlightBucket, settingsBucket} {
			if _, err := tx.CreateBucket(name); err != nil {
				return err
			}
		}
		return put(tx.Bucket(settingsBucket), versionKey, formatVersion, "")
	})
	if err == nil {
		err = os.Link(temporary, path) // unlike Rename, Link keeps a file that another process has just created
	}
	return errors.Join(err, os.Remove(temporary), durable.SyncDir(dir), db.Close())
}

func openFile(path string) (db *bolt.DB, err error) {
	defer recoverCorruption(path, &err)()
	if err := checkMetaPages(path); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	db, err = bolt.Open(path, 0o600, &bolt.Options{Timeout: lockWait})
	if errors.Is(err, bolterrors.ErrTimeout) {
		return nil, fmt.Errorf("%s is in use by another process", path)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return db, nil
}

func checkMetaPages(path string) error {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	if err := durable.CheckBoltMeta(f); err != nil {
		return fmt.Errorf("is corrupt: %w", err)
	}
	return nil
}

// recoverCorruption returns a function to defer. It turns bbolt's panics and memory faults on a corrupt or truncated
// file into an error.
func recoverCorruption(path string, err *error) func() {
	before := debug.SetPanicOnFault(true)
	return func() {
		debug.SetPanicOnFault(before)
		if cause := recover(); cause != nil {
			*err = fmt.Errorf("%s is corrupt: %v", path, cause)
		}
	}
}

// load verifies the file and reads the minimum mark.
func (s *Store) load(tx *bolt.Tx) (err error) {
	defer recoverCorruption("the file", &err)()
	settings, marks, inFlight := tx.Bucket(settingsBucket), tx.Bucket(marksBucket), tx.Bucket(inFlightBucket)
	if settings == nil || marks == nil || inFlight == nil {
		return errors.New("is not a guard's state")
	}
	version, _, err := decodeRecord([]byte(versionKey), settings.Get([]byte(versionKey)))
	if err != nil {
		return err
	}
	if version != formatVersion {
		return fmt.Errorf("has format version %d; this binary supports %d", version, formatVersion)
	}
	least, _, err := get(settings, leastKey)
	ignore := func(string, int64) {}
	if err := errors.Join(err, each(marks, ignore), each(inFlight, ignore)); err != nil {
		return err
	}
	s.least.Store(least)
	// tx.Check comes last because it runs in another goroutine, where a panic cannot be recovered.
	for problem := range tx.Check() {
		err = errors.Join(err, problem)
	}
	return err
}
