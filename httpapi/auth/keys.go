package auth

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json/v2"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/jsonint"
	"github.com/highwater/highwater/internal/textfile"
	"github.com/highwater/highwater/lease"
)

// Line is one API key or workload identity in the auth file: a JSON object on a line of its own. Several lines may
// share a name, so that a key can be rotated without downtime.
type Line struct {
	Name string `json:"name"`
	// SHA256 is the hexadecimal hash of the key as clients send it.
	SHA256 string `json:"sha256,omitempty"`
	// Issuer, Subject and Audience replace SHA256 in a line that accepts the tokens of an OpenID Connect issuer.
	// Subject may end in "*". An empty Audience means [DefaultAudience].
	Issuer   string `json:"issuer,omitempty"`
	Subject  string `json:"subject,omitempty"`
	Audience string `json:"audience,omitempty"`

	Rights []string `json:"rights"`
	// Quota limits "leases", "sessions", "waiters" and "sequences". Keys with one name share their usage.
	Quota map[string]int `json:"quota,omitempty"`
}

// keyPrefix makes API keys recognizable to people and to secret scanners.
const keyPrefix = "hwk_"

// New generates an API key of 256 random bits, and its line for the auth file. Only the key's hash is stored.
func New(name string, rights []string) (key string, line Line, err error) {
	secret := make([]byte, 32)
	rand.Read(secret) // never fails
	key = keyPrefix + base64.RawURLEncoding.EncodeToString(secret)
	sum := sha256.Sum256([]byte(key))
	line = Line{Name: name, SHA256: hex.EncodeToString(sum[:]), Rights: rights}
	_, _, err = line.read()
	return key, line, err
}

// credential identifies what a line of the auth file accepts: an API key, by its hash, or identity tokens, by their
// issuer, subject and audience.
type credential struct {
	sum                       [sha256.Size]byte
	issuer, subject, audience string
}

func (l Line) credential() (c credential, err error) {
	if l.Issuer != "" || l.Subject != "" || l.Audience != "" {
		if l.SHA256 != "" {
			return c, lease.BadRequest("sha256", "must be omitted from a line with an issuer, subject or audience")
		}
		c = credential{issuer: l.Issuer, subject: l.Subject, audience: cmp.Or(l.Audience, DefaultAudience)}
		return c, l.CheckIdentity("")
	}
	decoded, err := hex.DecodeString(l.SHA256)
	if err != nil || len(decoded) != len(c.sum) {
		return c, lease.BadRequest("sha256", "must be %d hexadecimal digits", hex.EncodedLen(len(c.sum)))
	}
	copy(c.sum[:], decoded)
	return c, nil
}

func (l Line) read() (credential, *Key, error) {
	if err := lease.CheckHolder("name", l.Name); err != nil {
		return credential{}, nil, err
	}
	c, err := l.credential()
	if err != nil {
		return c, nil, err
	}
	k := &Key{Name: l.Name, limits: l.Quota}
	k.revoked, k.revoke = context.WithCancel(context.Background())
	for _, s := range l.Rights {
		r, err := ParseRight("rights", s)
		if err != nil {
			return c, nil, err
		}
		k.rights = append(k.rights, r)
	}
	if len(k.rights) == 0 {
		return c, nil, lease.BadRequest("rights", "must list at least one permission")
	}
	quota, err := ParseQuota("quota", l.Quota)
	if err != nil {
		return c, nil, err
	}
	k.caller = lease.Caller{Name: k.Name, Quota: quota, Operate: k.May(Operate, "*")}
	for _, r := range k.rights {
		if r.Verb == Operate && !k.caller.Operate {
			k.caller.OperateOn = append(k.caller.OperateOn, r.Prefix)
		}
	}
	if len(k.caller.OperateOn) > lease.MaxOperateOn {
		return c, nil, lease.BadRequest("rights",
			"must have at most %d operate permissions, or operate:*", lease.MaxOperateOn)
	}
	return c, k, nil
}

// Key is a loaded line of the auth file. The zero Key has no permissions.
type Key struct {
	Name    string
	rights  []Right
	limits  map[string]int // the quotas by kind, as in Line.Quota
	caller  lease.Caller
	revoked context.Context
	revoke  context.CancelFunc
}

// Everybody is the key of every request on a node without an auth file. It has all permissions.
var Everybody = &Key{
	rights:  []Right{{Read, "*"}, {Lease, "*"}, {Sequence, "*"}, {Operate, "*"}, {Admin, "*"}},
	caller:  lease.Caller{Operate: true},
	revoked: context.Background(),
}

// Revoked returns a context that is cancelled when the key is removed from the file or its name or permissions change.
// Requests in progress must then stop, so that their retries are authorized again.
func (k *Key) Revoked() context.Context { return k.revoked }

// Caller returns the identity that the authority receives with the key's requests.
func (k *Key) Caller() lease.Caller { return k.caller }

// May reports whether the key has a permission for a name. Use "*" for an operation without a name. The lease, sequence
// and operate permissions include read.
func (k *Key) May(verb Verb, name string) bool {
	return slices.ContainsFunc(k.rights, func(r Right) bool { return r.includes(verb) && lease.Covers(r.Prefix, name) })
}

// MayAll reports whether the key has a permission for every name that begins with prefix, as listings and event streams
// require.
func (k *Key) MayAll(verb Verb, prefix string) bool {
	return slices.ContainsFunc(k.rights, func(r Right) bool { return r.includes(verb) && r.coversAll(prefix) })
}

// MayAny reports whether the key has a permission for at least one name.
func (k *Key) MayAny(verb Verb) bool {
	return slices.ContainsFunc(k.rights, func(r Right) bool { return r.includes(verb) })
}

// Readable returns the prefixes of the permissions that include read, sorted and without duplicates. See [Right].
func (k *Key) Readable() []string {
	var prefixes []string
	for _, r := range k.rights {
		if r.includes(Read) {
			prefixes = append(prefixes, r.Prefix)
		}
	}
	slices.Sort(prefixes)
	return slices.Compact(prefixes)
}

func (r Right) includes(verb Verb) bool {
	return r.Verb == verb || verb == Read && (r.Verb == Lease || r.Verb == Sequence || r.Verb == Operate)
}

type table map[credential]*Key

// contents is one version of the auth file. It is immutable.
type contents struct {
	keys    table
	issuers map[string]*subjects
	digest  string
}

// Keys holds the API keys of an auth file. Only one goroutine may reload it; the other methods are safe for
// concurrent use.
type Keys struct {
	path string
	seen []byte // the file's contents at the last read
	bad  bool   // the file was invalid at the last read
	old  atomic.Bool

	loaded   atomic.Pointer[contents]
	verifier Verifier // verifies workload identity tokens; if nil, all such tokens are rejected
}

// Old reports whether the loaded keys are outdated, because the file is invalid or unreadable. A key that was removed
// from the file may then still be accepted.
func (k *Keys) Old() bool { return k.old.Load() }

// Open loads an auth file.
func Open(path string) (*Keys, error) {
	k := &Keys{path: path}
	k.loaded.Store(&contents{})
	_, err := k.Reload()
	return k, err
}

// Reload reads the file again, and reports whether it has changed. After an error, the previous keys stay in effect.
func (k *Keys) Reload() (changed bool, err error) {
	defer func() { k.old.Store(k.bad || err != nil) }()
	data, err := os.ReadFile(k.path)
	if err != nil {
		return false, fmt.Errorf("auth-file: %w", err)
	}
	if k.seen != nil && bytes.Equal(data, k.seen) {
		return false, nil
	}
	k.seen = data
	read, err := parse(data)
	k.bad = err != nil
	if err != nil {
		return false, fmt.Errorf("auth-file: %s: %w", k.path, err)
	}
	old := k.loaded.Load().keys
	for c, key := range read {
		if was := old[c]; was != nil && was.Name == key.Name && slices.Equal(was.rights, key.rights) {
			if was.caller.Quota == key.caller.Quota {
				read[c] = was
			}
			// Keep the same revocation context, so that a changed quota does not interrupt requests in progress.
			key.revoked, key.revoke = was.revoked, was.revoke
		}
	}
	k.loaded.Store(&contents{read, indexIdentities(read), read.digest()})
	for c, was := range old {
		if key := read[c]; key == nil || key.revoked != was.revoked {
			was.revoke()
		}
	}
	k.announceIssuers()
	return true, nil
}

// wholeNumbers accepts a quota of 3.0 or 1e3, as the API does.
var wholeNumbers = json.WithUnmarshalers(json.UnmarshalFunc(func(value []byte, n *int) error {
	whole, ok := jsonint.Parse(string(value))
	if !ok || whole < 1 || whole > lease.MaxQuota {
		return lease.BadRequest("quota", "must be an integer from 1 to %d, or omitted for no limit, not %.40q",
			lease.MaxQuota, value)
	}
	*n = int(whole)
	return nil
}))

func parse(data []byte) (table, error) {
	data, err := textfile.Decode(data)
	if err != nil {
		return nil, err
	}
	read := table{}
	n := 0
	for text := range bytes.Lines(data) {
		n++
		if text = bytes.TrimSpace(text); len(text) == 0 || text[0] == '#' {
			continue
		}
		var line Line
		if err := json.Unmarshal(text, &line, json.RejectUnknownMembers(true), wholeNumbers); err != nil {
			return nil, lineError(n, err)
		}
		c, key, err := line.read()
		if err != nil {
			return nil, lineError(n, err)
		}
		if read[c] != nil && c.issuer != "" {
			return nil, fmt.Errorf("line %d: subject: an earlier line has the same issuer, subject and audience", n)
		} else if read[c] != nil {
			return nil, fmt.Errorf("line %d: sha256: duplicate key", n)
		}
		read[c] = key
	}
	if len(read) == 0 {
		return nil, hint.With(errors.New("the file contains no keys"), "create one with: highwater key new")
	}
	return read, nil
}

// lineError returns an error that names the line and the field. That error does not wrap a *lease.Error, which callers
// would report on its own, without the location.
func lineError(n int, err error) error {
	var invalid *lease.Error
	var mismatch *json.SemanticError
	switch {
	case errors.As(err, &invalid):
		return hint.With(fmt.Errorf("line %d: %s: %s", n, invalid.Field, invalid.Detail),
			"%s", cmp.Or(invalid.Procedure, lineFormat))
	case errors.As(err, &mismatch) && mismatch.JSONPointer != "":
		problem := "wrong type for"
		if errors.Is(err, json.ErrUnknownName) {
			problem = "unknown"
		}
		err = fmt.Errorf("%s field %q", problem, mismatch.JSONPointer[1:])
	default:
		err = fmt.Errorf("not a JSON object: %w", err)
	}
	return hint.With(fmt.Errorf("line %d: %w", n, err), lineFormat)
}

const lineFormat = `write one key per line: {"name":"NAME","sha256":"HASH","rights":["VERB:PREFIX"]}; ` +
	`for tokens, replace sha256 with "issuer":"URL","subject":"SUBJECT"`

// Find returns the key that a client has presented, or nil. It compares only hashes, so its timing reveals nothing
// about valid keys.
func (k *Keys) Find(sent string) *Key {
	return k.loaded.Load().keys[credential{sum: sha256.Sum256([]byte(sent))}]
}

// reloadEvery is the polling interval of Watch.
const reloadEvery = time.Second

// Watch reloads the file every second until done is closed, and calls report after each change or new error. Polling
// also notices a file that is replaced, and a symbolic link that is redirected.
func (k *Keys) Watch(done <-chan struct{}, report func(changed bool, err error)) {
	ticker := time.NewTicker(reloadEvery)
	defer ticker.Stop()
	var last string
	for {
		select {
		case <-done:
			return
		case <-ticker.C:
		}
		changed, err := k.Reload()
		if message := fmt.Sprint(err); changed || err != nil && message != last {
			report(changed, err)
			last = message
		}
	}
}
