package setup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"slices"

	"github.com/highwater/highwater/httpapi/auth"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/textfile"
)

// format recognizes a kind of file. An update does not replace an unrecognized file, because the file may be
// encrypted: the user would lose its content, and get a secret in clear text where none is expected.
type format struct {
	name   string
	marker *regexp.Regexp // matches somewhere in such a file, even an outdated or truncated one
}

var (
	settingsFormat    = format{"a list of settings", regexp.MustCompile(`(?m)HIGHWATER_\w+[ \t]*=|^export \w+=`)}
	authFormat        = format{"an auth file", regexp.MustCompile(`(?m)^\s*\{.*"name"`)}
	certificateFormat = format{"a certificate", regexp.MustCompile(`-----BEGIN CERTIFICATE-----`)}
	// tlsKeyFormat requires the M with which an unencrypted key's base64 begins. A key in OpenSSL's older encryption
	// has the same BEGIN line, but headers follow it.
	tlsKeyFormat = format{"a TLS key in clear text", regexp.MustCompile(`-----BEGIN (EC |RSA )?PRIVATE KEY-----\s*(M|$)`)}

	// contentLine matches a line that is neither blank nor a comment.
	contentLine = regexp.MustCompile(`(?m)^\s*[^#\s]`)
	// bearerToken is the syntax of RFC 6750.
	bearerToken = regexp.MustCompile(`^[\w.~+/-]*=*$`)
)

// check returns an error unless the file at path is missing, has only comments, or has this format.
func (f format) check(path string) error {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return fmt.Errorf("%s: must be a regular file", path)
	}
	raw, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	text, err := textfile.Decode(raw)
	if err != nil {
		text = raw
	}
	if f.marker.Match(text) || !contentLine.Match(text) {
		return nil
	}
	return hint.With(fmt.Errorf("%s: is not %s, so nothing was changed", path, f.name),
		"if it is encrypted, decrypt it first; or delete the file to get a new one")
}

// checkReplaceableKey fails if HIGHWATER_API_KEY in f is not an API key, as when a tool has encrypted only the
// values.
func (c *configuration) checkReplaceableKey(f *envFile) error {
	key := f.get("API_KEY")
	if bearerToken.MatchString(key) || slices.ContainsFunc(c.authFiles(), func(k *auth.Keys) bool { return k.Find(key) != nil }) {
		return nil
	}
	return hint.With(fmt.Errorf("%s: HIGHWATER_API_KEY is not an API key, so nothing was changed", f.path),
		"if it is encrypted, decrypt it first; or delete its line to get a new one")
}
