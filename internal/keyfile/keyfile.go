// Package keyfile reads a client's API key or token from a file that is replaced while the client runs.
package keyfile

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/textfile"
	"github.com/highwater/highwater/lease"
)

// Variable is the environment variable that holds the path of the API key's file.
const Variable = "HIGHWATER_API_KEY_FILE"

const (
	// maxAge is how long a key is used without reading the file again.
	maxAge = time.Second
	// patience is how long a request waits for the file to be read again, before it uses the previous key. A stalled
	// file system must not stop renewals.
	patience = 100 * time.Millisecond
	// maxSize limits the file, in bytes.
	maxSize = 64 << 10
)

// File holds the last valid API key that was read from a file. It is safe for concurrent use.
type File struct {
	path string

	mu      sync.Mutex
	key     string
	readAt  time.Time     // when the last read began
	expired bool          // Expire was called since the last read began, so the next call of Key reads the file
	reading chan struct{} // nil, or closed when the read in progress ends
}

// FromEnvironment returns the path in Variable, or "".
func FromEnvironment() string { return textfile.CleanSetting(os.Getenv(Variable)) }

// Open reads the file at path for the first time. field is the name of the setting, for errors. An error never contains
// path, because a user may have put the API key itself there by mistake.
func Open(field, path string) (*File, error) {
	f := &File{readAt: time.Now()}
	var err error
	if f.path, err = filepath.Abs(path); err == nil {
		f.key, err = read(f.path)
	}
	if withPath, ok := errors.AsType[*fs.PathError](err); ok {
		err = withPath.Err
	}
	if err != nil {
		return nil, lease.BadRequest(field, "must name a file with an API key or a token: %v", err)
	}
	return f, nil
}

// Key returns the current key. While the file is unreadable, empty or invalid, Key returns the previous key.
func (f *File) Key() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.reading == nil && (f.expired || time.Since(f.readAt) >= maxAge) {
		f.readAt, f.expired, f.reading = time.Now(), false, make(chan struct{})
		go f.reload()
	}
	if done := f.reading; done != nil {
		timeout := time.After(patience - time.Since(f.readAt))
		f.mu.Unlock()
		select {
		case <-done:
		case <-timeout:
		}
		f.mu.Lock()
	}
	return f.key
}

// Expire makes the next call of Key read the file.
func (f *File) Expire() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.expired = true
}

// reload reads the file again. It reopens the path and ignores modification times, because Kubernetes replaces the file
// by redirecting a symbolic link.
func (f *File) reload() {
	var key string
	// Read only a regular file again. A pipe can be read only once.
	if info, err := os.Stat(f.path); err == nil && info.Mode().IsRegular() {
		key, _ = read(f.path)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if key != "" {
		f.key = key
	}
	close(f.reading)
	f.reading = nil
}

func read(path string) (string, error) {
	file, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer file.Close()
	data, err := io.ReadAll(io.LimitReader(file, maxSize+1))
	if err != nil {
		return "", err
	}
	return parse(data)
}

func parse(data []byte) (string, error) {
	if len(data) > maxSize {
		return "", errors.New("the file is larger than 64 KiB")
	}
	text, err := textfile.Decode(data)
	key := textfile.CleanSetting(string(text))
	switch {
	case err != nil:
		return "", err
	case key == "":
		return "", errors.New("the file is empty")
	case strings.ContainsFunc(key, func(r rune) bool { return r <= ' ' || r > '~' }):
		return "", errors.New("the file must have one line of ASCII without spaces")
	}
	return key, nil
}
