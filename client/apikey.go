package client

import (
	"errors"
	"strings"
	"unicode"

	"github.com/highwater/highwater/client/internal/policy"
	"github.com/highwater/highwater/internal/keyfile"
	"github.com/highwater/highwater/lease"
)

// loadAPIKey validates Config.APIKey, or reads the key file for the first time.
func (c *Client) loadAPIKey() (err error) {
	c.config.APIKey = trim(c.config.APIKey)
	switch key, path := c.config.APIKey, c.config.APIKeyFile; {
	case key != "" && path != "":
		err = lease.BadRequest("APIKeyFile", "must not be set together with APIKey")
	case strings.ContainsFunc(key, unicode.IsControl):
		err = lease.BadRequest("API key", "must be one line without control characters")
	case path != "":
		c.keyFile, err = keyfile.Open("APIKeyFile", path)
	case key == "" && keyfile.FromEnvironment() != "":
		c.keyFile, err = keyfile.Open(keyfile.Variable, keyfile.FromEnvironment())
	}
	return err
}

// authorization returns the Authorization header for one attempt, or "". It reuses the previous header, because a token
// has a kilobyte or more.
func (c *Client) authorization() string {
	const scheme = "Bearer "
	key := c.config.APIKey
	if c.keyFile != nil {
		key = c.keyFile.Key()
	}
	if key == "" {
		return ""
	}
	header := c.bearer.Load()
	if header == nil || (*header)[len(scheme):] != key {
		header = new(scheme + key)
		c.bearer.Store(header)
	}
	return *header
}

// apiKeyRefusal handles the error of a request that follows a grant to confirm it. If err refuses the API key, apiKeyRefusal returns
// err with its outcome set to unknown, because the lease may last until it expires. Otherwise it returns nil.
func apiKeyRefusal(err error) error {
	e, ok := errors.AsType[*lease.Error](err)
	if !ok || e.Code != lease.CodeUnauthenticated && e.Code != lease.CodeForbidden {
		return nil
	}
	e.Applied = lease.AppliedUnknown
	return err
}

// reloadKeyAfter401 returns f, adjusted if it is a 401 for an API key from a file. The file may have been replaced, so the
// request can be retried, and the next attempt reads the file again.
func (c *Client) reloadKeyAfter401(f *failure) *failure {
	if c.keyFile != nil && f.err.Code == lease.CodeUnauthenticated {
		c.keyFile.Expire()
		f.outcome = policy.KeyRefused
	}
	return f
}
