package setup

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/highwater/highwater/httpapi/auth"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/textfile"
)

// The names of the API keys that an [Update] generates: for the operator, and for nodes to join the cluster with.
const (
	OperatorKey = "operator"
	JoinKey     = "join"
)

// IsJoinKey reports whether the auth file accepts a key under the name [JoinKey].
func (u *Update) IsJoinKey(key string) bool { return u.keys.nameOf(key) == JoinKey }

// Accepts reports whether the auth file already has an API key, and still has the key after the update.
func (u *Update) Accepts(key string) bool { return u.keys.accepts(key) }

// joinKey returns a member's API key that the auth file accepts, or "".
func (c *configuration) joinKey(keys *keyFile) string {
	for _, m := range c.members {
		if key := m.settings.get("API_KEY"); keys.accepts(key) {
			return key
		}
	}
	return ""
}

// nodeKeys returns the API keys in the settings of all nodes, including former nodes whose files are kept in
// forgottenDir.
func (c *configuration) nodeKeys() (keys []string) {
	for _, m := range c.members {
		keys = union(keys, m.settings.get("API_KEY"))
	}
	forgotten, _ := fs.Glob(os.DirFS(c.path(forgottenDir)), "*/*/"+SettingsFile)
	for _, name := range forgotten {
		if settings, err := readEnvFile(c.path(forgottenDir, name)); err == nil {
			keys = union(keys, settings.get("API_KEY"))
		}
	}
	return keys
}

// planKeys generates a new API key for the operator, or for the nodes to join with, if the present key is missing or
// the auth file no longer accepts it.
func (u *Update) planKeys() (err error) {
	if u.needsKey(u.operator) {
		if err := u.c.checkReplaceableKey(u.operator); err != nil {
			return err
		}
		key, err := u.issue(OperatorKey, "admin:*", "operate:*", "lease:*", "sequence:*")
		if err != nil {
			return err
		}
		u.operator.set("API_KEY", key)
	}
	joinKey := u.c.joinKey(u.keys)
	for _, m := range u.c.members {
		key := m.settings.get("API_KEY")
		if u.keys.accepts(key) && !u.keys.accepted.Find(key).May(auth.Admin, "*") {
			return hint.With(fmt.Errorf("%s: must give admin:* to the API key in %s", u.keys.path, m.settings.path),
				"a node needs that permission to join; restore it, or delete the key's line to get a new key")
		}
		if !u.needsKey(m.settings) {
			continue
		}
		if err := u.c.checkReplaceableKey(m.settings); err != nil {
			return err
		}
		if joinKey == "" {
			if joinKey, err = u.issue(JoinKey, "admin:*"); err != nil {
				return err
			}
		}
		m.settings.set("API_KEY", joinKey)
	}
	if len(keyLines(u.keys.content())) == 0 {
		return fmt.Errorf("%s: must contain at least one key", u.keys.path)
	}
	return nil
}

// needsKey reports whether f needs a new API key. It does not if its key works, or if the user keeps the key in a key
// file or a password manager.
func (u *Update) needsKey(f *envFile) bool {
	key := f.get("API_KEY")
	if key == "" {
		return f.get("API_KEY_FILE") == ""
	}
	return isLiteral(key) && !u.keys.accepts(key)
}

// isLiteral reports whether a value needs no shell to compute it.
func isLiteral(value string) bool { return !strings.ContainsAny(value, "$`") }

func (u *Update) issue(name string, rights ...string) (key string, _ error) {
	if slices.ContainsFunc(keyLines(u.keys.text), func(l keyLine) bool { return l.Name == name }) {
		u.c.warn("%s has an earlier key named %s, which works until you delete its line", u.keys.path, name)
	}
	key, line, err := auth.New(name, rights)
	if err != nil {
		return "", err
	}
	u.NewKeys = append(u.NewKeys, name)
	return key, u.keys.add(line)
}

// describeKeys names the API keys that the auth file at path gains and loses when content replaces it.
func describeKeys(path, content string) string {
	old, _ := textfile.Read(path) // treat an unreadable file as having no keys
	var parts []string
	describe := func(verb string, lines, others []keyLine) {
		var names []string
		for _, line := range lines {
			if !slices.Contains(others, line) {
				names = append(names, line.Name)
			}
		}
		if names != nil {
			parts = append(parts, verb+" "+strings.Join(names, ", "))
		}
	}
	before, after := keyLines(string(old)), keyLines(content)
	describe("removed", before, after)
	describe("added", after, before)
	return cmp.Or(strings.Join(parts, "; "), "the same keys, with other comments or layout")
}
