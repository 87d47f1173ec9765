package oidc

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/hashicorp/go-hclog"
)

const (
	// StoreFile is the name of the file in Config.Dir that stores the issuers' public signing keys.
	StoreFile    = "issuer-keys.json"
	storeVersion = 1
)

// storedKeys is the content of StoreFile.
type storedKeys struct {
	Version int `json:"version"`
	// Issuers holds a JWK set for each issuer's URL.
	Issuers map[string]jsontext.Value `json:"issuers"`
}

// store saves the issuers' keys, so that a node can start during an issuer's outage. Its failures are only logged,
// because the keys can be fetched again.
type store struct {
	path   string
	logger hclog.Logger

	mu      sync.Mutex
	listed  []string // the issuers whose keys may be saved
	sets    map[string]jsontext.Value
	unsaved bool // whether the keys in memory have changes that the file lacks
}

func openStore(dir string, logger hclog.Logger) *store {
	s := &store{path: filepath.Join(dir, StoreFile), logger: logger, sets: map[string]jsontext.Value{}}
	var stored storedKeys
	data, err := os.ReadFile(s.path)
	if err == nil {
		err = json.Unmarshal(data, &stored)
	}
	if err == nil && stored.Version != storeVersion {
		err = fmt.Errorf("unknown version %d", stored.Version)
	}
	if err == nil {
		maps.Copy(s.sets, stored.Issuers)
	} else if !errors.Is(err, os.ErrNotExist) {
		logger.Warn("ignoring the saved signing keys of issuers", "file", s.path, "error", err)
	}
	return s
}

// load returns an issuer's saved keys, or an empty set.
func (s *store) load(issuer string) *keySet {
	s.mu.Lock()
	defer s.mu.Unlock()
	if keys, err := parseKeySet(issuer, s.sets[issuer]); err == nil {
		return keys
	}
	return &keySet{}
}

// retain deletes the saved keys of every issuer that is not in issuers.
func (s *store) retain(issuers []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.listed = issuers
	before := len(s.sets)
	maps.DeleteFunc(s.sets, func(issuer string, _ jsontext.Value) bool { return !slices.Contains(issuers, issuer) })
	s.flush(len(s.sets) < before)
}

func (s *store) save(issuer string, keys *keySet) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if slices.Contains(s.listed, issuer) {
		changed := !bytes.Equal(s.sets[issuer], keys.encoded)
		s.sets[issuer] = keys.encoded
		s.flush(changed)
	}
}

// flush writes the file after a change, or if the last attempt failed.
func (s *store) flush(changed bool) {
	if !changed && !s.unsaved {
		return
	}
	data, err := json.Marshal(storedKeys{storeVersion, s.sets}, json.Deterministic(true))
	if err == nil {
		err = replaceFile(s.path, append(data, '\n'))
	}
	if s.unsaved = err != nil; s.unsaved {
		s.logger.Error("cannot save the signing keys of issuers; a restart would lose the new ones", "error", err)
	}
}

// replaceFile replaces a file atomically and durably.
func replaceFile(path string, data []byte) error {
	temporary, err := os.OpenFile(path+".tmp", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = temporary.Write(data)
	if err := errors.Join(err, temporary.Sync(), temporary.Close()); err != nil {
		return err
	}
	if err := os.Rename(temporary.Name(), path); err != nil {
		return err
	}
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
