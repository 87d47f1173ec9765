package client

import (
	"strings"
	"unicode"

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

// apiKey returns the bearer token for one attempt, or "".
func (c *Client) apiKey() string {
	if c.keyFile != nil {
		return c.keyFile.Key()
	}
	return c.config.APIKey
}

// reconsider makes a 401 worth retrying if the key came from a file. The file may have been replaced, and a token can
// be refused by one node alone, whose clock or signing keys differ.
func (c *Client) reconsider(f *failure) *failure {
	if c.keyFile != nil && f.err.Code == lease.CodeUnauthenticated {
		c.keyFile.Expire()
		f.outcome, f.keyRefused = unavailable, true
	}
	return f
}
