// Package plant builds programs from edited source, without changing any file. It plants the bugs that chaos and the
// simulation must find. No product code imports it.
package plant

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// Edit replaces the only occurrence of Old in the Go files that match the pattern Files, other than tests. In New, $0
// stands for Old.
type Edit struct{ Files, Old, New string }

// Overlay maps the absolute paths of edited files to their new text.
type Overlay map[string]string

// Edit applies edits to the files below root. It fails if an edit no longer fits the source.
func (o Overlay) Edit(root string, edits ...Edit) error {
	root, err := filepath.Abs(root)
	if err != nil {
		return err
	}
	for _, e := range edits {
		paths, _ := filepath.Glob(filepath.Join(root, e.Files))
		matches := 0
		for _, path := range paths {
			source, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			text := cmp.Or(o[path], string(source))
			if n := strings.Count(text, e.Old); n > 0 && !strings.HasSuffix(path, "_test.go") {
				matches += n
				o[path] = strings.Replace(text, e.Old, strings.ReplaceAll(e.New, "$0", e.Old), 1)
			}
		}
		if matches != 1 {
			return fmt.Errorf("%s has %d occurrences of %q", e.Files, matches, e.Old)
		}
	}
	return nil
}

// Variable is the environment variable that names the one planted bug that is active.
// It lacks the prefix HIGHWATER_, because chaos hides such variables from its nodes.
const Variable = "PLANTED_BUG"

var packageClause = regexp.MustCompile(`(?m)^package \w+$`)

// Plant adds bugs to the module at root. In each edit, the word BUG becomes a condition that is true if the environment
// variable PLANTED_BUG names that bug. One build can therefore run any of the bugs.
func (o Overlay) Plant(root string, bugs map[string][]Edit) error {
	for _, name := range Names(bugs) {
		for _, e := range bugs[name] {
			e.New = strings.ReplaceAll(e.New, "BUG", fmt.Sprintf("(planted.Getenv(%q) == %q)", Variable, name))
			if err := o.Edit(root, e); err != nil {
				return fmt.Errorf("update %q in internal/plant/bugs.go: %w", name, err)
			}
		}
	}
	for path, text := range o {
		if strings.Contains(text, "planted.Getenv") {
			o[path] = packageClause.ReplaceAllString(text, `$0; import planted "os"`)
		}
	}
	return nil
}

// Write stores the overlay in dir, and returns the flag that makes the go command use it. Go's build cache depends on
// the text and not on dir.
func (o Overlay) Write(dir string) (flag string, err error) {
	replace := map[string]string{}
	for path, text := range o {
		replace[path] = filepath.Join(dir, fmt.Sprint(len(replace), ".txt"))
		if err := os.WriteFile(replace[path], []byte(text), 0o644); err != nil {
			return "", err
		}
	}
	path := filepath.Join(dir, "overlay.json")
	listing, _ := json.Marshal(map[string]any{"Replace": replace}) // cannot fail: the map has only strings
	return "-overlay=" + path, os.WriteFile(path, listing, 0o644)
}
