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

// authorization returns the Authorization header for one attempt, or "". It reuses the previous header's string while
// the API key is unchanged. That saves a copy per attempt, because a workload's JWT can have a kilobyte or more.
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

// apiKeyRefusal returns err if it is a 401 or 403, and otherwise nil. err is from a request that renews or repeats a
// new grant. The returned error is marked as an unknown outcome, because the lease was granted, and may last until it
// expires.
func apiKeyRefusal(err error) error {
	e, ok := errors.AsType[*lease.Error](err)
	if !ok || e.Code != lease.CodeUnauthenticated && e.Code != lease.CodeForbidden {
		return nil
	}
	e.Applied = lease.AppliedUnknown
	return err
}

// reloadKeyAfter401 handles a 401 for an API key from a file, which may have been replaced since it was read. It makes
// the next attempt read the file again, and marks f as retryable. It returns f, which is unchanged in any other case.
func (c *Client) reloadKeyAfter401(f *failure) *failure {
	if c.keyFile != nil && f.err.Code == lease.CodeUnauthenticated {
		c.keyFile.Expire()
		f.outcome = policy.KeyRefused
	}
	return f
}
