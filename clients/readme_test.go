package clients

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// The new module gets Highwater from this checkout, and other modules from the cache if they are there.
func TestREADMEExampleCompilesInANewModule(t *testing.T) {
	requires(t, "go")
	t.Parallel()
	root, err := filepath.Abs("..")
	must(t, err)
	readme, err := os.ReadFile(filepath.Join(root, "README.md"))
	must(t, err)
	example := regexp.MustCompile("(?s)\n(go mod tidy)\n.*?```go\n(.*?)```").FindSubmatch(readme)
	if example == nil {
		t.Fatal("README.md has no go mod tidy line followed by a Go example")
	}
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "main.go"), example[2], 0o600))
	cache, proxy, _ := strings.Cut(strings.TrimSpace(run(t, nil, "go", "env", "GOMODCACHE", "GOPROXY")), "\n")
	for _, args := range [][]string{
		{"go", "mod", "init", "example.com/billing"},
		{"go", "mod", "edit", "-replace", "github.com/highwater/highwater=" + root},
		strings.Fields(string(example[1])),
		{"go", "build"},
	} {
		cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "GOPROXY=file://"+cache+"/cache/download,"+proxy, "GOSUMDB=off", "GOWORK=off")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", cmd, err, out)
		}
	}
}
