package testkit

import (
	"os"
	"path/filepath"
	"testing"
)

// root is the top of the repository. It is found at startup, because a test can change the working directory.
var root = func() string {
	dir, _ := os.Getwd()
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "internal", "testkit")); err == nil {
			return dir
		}
	}
	return "."
}()

// Path returns the absolute path of a file that is named from the top of the repository, such as "docs/deploy.md".
func Path(name string) string { return filepath.Join(root, filepath.FromSlash(name)) }

// Read returns the contents of the file at [Path].
func Read(t testing.TB, name string) string {
	t.Helper()
	text, err := os.ReadFile(Path(name))
	Must(t, err)
	return string(text)
}
