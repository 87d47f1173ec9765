package setup

import (
	"cmp"
	"encoding/json/v2"
	"fmt"
	"slices"
	"strings"

	"github.com/highwater/highwater/httpapi/auth"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/textfile"
)

// keyFile is an auth file, and the lines that are to be appended to it.
type keyFile struct {
	path, text, added string
	accepted          *auth.Keys // the API keys that the file had when it was read, or nil if it had none
	revoked           []string   // names of the API keys deleted from keyFile.text, but still in keyFile.accepted
}

// keyLine is a line of an auth file, with the fields that say which API key or workload identity the line accepts.
type keyLine struct {
	Name     string `json:"name"`
	Issuer   string `json:"issuer"`
	Subject  string `json:"subject"`
	Audience string `json:"audience"`
	text     string
}

// keyLines parses the text of an auth file. It leaves validation to package auth.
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

// readKeys reads the auth file at path, and fails if a node would refuse it. Unlike a node, it accepts a file without
// any key, so that an update can replace keys that the user has deleted.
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

// nameOf returns the name of an API key, or "" if the file does not accept the key.
func (f *keyFile) nameOf(key string) string {
	if f.accepted == nil {
		return ""
	}
	if found := f.accepted.Find(key); found != nil && !slices.Contains(f.revoked, found.Name) {
		return found.Name
	}
	return ""
}

func (f *keyFile) accepts(key string) bool { return f.nameOf(key) != "" }

func (f *keyFile) revoke(name string) {
	named := func(line string) bool {
		return slices.ContainsFunc(keyLines(line), func(l keyLine) bool { return l.Name == name })
	}
	if named(f.text) {
		f.text, f.revoked = strings.Join(slices.DeleteFunc(slices.Collect(strings.Lines(f.text)), named), ""), append(f.revoked, name)
	}
}

func (f *keyFile) content() string { return f.text + f.added }

func (f *keyFile) add(line auth.Line) error {
	text, err := json.Marshal(line, json.Deterministic(true))
	f.added += missingNewline(f.content()) + string(text) + "\n"
	return err
}
