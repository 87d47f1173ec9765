package setup

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/go-json-experiment/json"

	"github.com/highwater/highwater/httpapi/auth"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/textfile"
)

// keyFile is an auth file, and the lines that are to be appended to it.
type keyFile struct {
	path, text, added string
	accepted          *auth.Keys // nil if it has no key
}

// keyLine is a line of an auth file, with the fields that say whose it is.
type keyLine struct {
	Name     string `json:"name"`
	Issuer   string `json:"issuer"`
	Subject  string `json:"subject"`
	Audience string `json:"audience"`
	text     string
}

// keyLines leaves validation to package auth.
func keyLines(text string) (lines []keyLine) {
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		parsed := keyLine{text: line}
		if json.Unmarshal([]byte(line), &parsed) != nil {
			parsed.Name = "an invalid line"
		}
		lines = append(lines, parsed)
	}
	return lines
}

// readKeys fails if a node would refuse the file, unless that is only because all its keys were deleted.
func readKeys(path string) (*keyFile, error) {
	text, err := textfile.Read(path)
	if err != nil {
		return nil, hint.With(fmt.Errorf("auth-file: %w", err), "%s",
			cmp.Or(hint.Of(err), "check the path; if the file is lost, copy it from a node"))
	}
	f := &keyFile{path: path, text: string(text)}
	if len(keyLines(f.text)) > 0 {
		f.accepted, err = auth.Open(path)
	}
	return f, err
}

func (f *keyFile) accepts(key string) bool { return f.accepted != nil && f.accepted.Find(key) != nil }

func (f *keyFile) content() string { return f.text + f.added }

func (f *keyFile) add(line auth.Line) error {
	text, err := json.Marshal(line, json.Deterministic(true))
	f.added += missingNewline(f.content()) + string(text) + "\n"
	return err
}

// AddKey appends a line to an auth file, which must exist and be valid.
func AddKey(path string, line auth.Line) error {
	if outer := filepath.Join(path, "..", ".."); IsCluster(outer) && exists(filepath.Join(path, "..", SettingsFile)) {
		return hint.With(fmt.Errorf("%s is a copy, which the next update replaces", path), "use %s", filepath.Join(outer, authFile))
	}
	if dir := filepath.Dir(path); IsCluster(dir) {
		unlock, err := lock(dir)
		if err != nil {
			return err
		}
		defer unlock()
	}
	f, err := readKeys(path)
	if err != nil {
		return err
	}
	for _, other := range keyLines(f.text) {
		sameAudience := cmp.Or(other.Audience, auth.DefaultAudience) == line.Audience
		if sameAudience && other.Issuer == line.Issuer && other.Subject == line.Subject {
			return fmt.Errorf("%s: the line of %s already has that issuer, subject and audience", path, other.Name)
		}
	}
	if err := f.add(line); err != nil {
		return err
	}
	raw, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	if slices.Contains(raw, 0) { // UTF-16, to which UTF-8 cannot be appended
		return writeAll([]file{{path: path, content: f.content()}}, nil)
	}
	// Appending loses no line that another command adds at the same time.
	out, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	_, err = out.WriteString(f.added)
	return errors.Join(err, out.Sync(), out.Close())
}

// joinKey returns a member's API key that the auth file accepts, or "".
func (c *configuration) joinKey(keys *keyFile) string {
	for _, m := range c.members {
		if key := m.settings.get("API_KEY"); keys.accepts(key) {
			return key
		}
	}
	return ""
}

// nodeKeys returns the API keys in the settings of all nodes, including forgotten ones.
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

// planKeys replaces the operator's key and the join key if they or their lines are gone.
func (u *Update) planKeys() (err error) {
	if u.needsKey(u.operator) {
		key, err := u.issue("operator", "admin:*", "operate:*", "lease:*", "sequence:*")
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
		if joinKey == "" {
			if joinKey, err = u.issue("join", "admin:*"); err != nil {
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

// needsKey is false for an API key that works, and for one that the user keeps in a key file or a password manager.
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

// describeKeys names the keys that the auth file at path gains and loses if it gets that content.
func describeKeys(path, content string) string {
	old, _ := textfile.Read(path) // a copy that cannot be read has no keys to lose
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
