package setup

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/highwater/highwater/httpapi/auth"
	"github.com/highwater/highwater/internal/hint"
)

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
	// A zero byte means that the file is UTF-16. UTF-8 cannot be appended to that, so rewrite the whole file.
	if slices.Contains(raw, 0) {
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
