package goclient

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

// go mod tidy records the checksum of each module that it downloads, including those that only tests need.
func TestImportingTheClientNeedsFewModules(t *testing.T) {
	testkit.SkipIfShort(t, "runs the go command")
	t.Parallel()
	root, dir := testkit.Path("."), t.TempDir()
	const module = "github.com/highwater/highwater"
	check(t, os.WriteFile(filepath.Join(dir, "app.go"), []byte(`package app; import _ "`+module+`/client"`), 0o600))
	settings := testkit.Run(t, exec.Command("go", "env", "GOMODCACHE", "GOPROXY"))
	cache, proxy, _ := strings.Cut(strings.TrimSpace(settings), "\n")
	for _, args := range [][]string{{"init", "example.com/app"}, {"edit", "-replace", module + "=" + root}, {"tidy"}} {
		cmd := exec.CommandContext(t.Context(), "go", append([]string{"mod"}, args...)...)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "GOPROXY=file://"+cache+"/cache/download,"+proxy, "GOSUMDB=off", "GOWORK=off")
		testkit.Run(t, cmd)
	}
	sums, err := os.ReadFile(filepath.Join(dir, "go.sum"))
	check(t, err)
	others := slices.DeleteFunc(slices.Collect(strings.Lines(string(sums))), func(line string) bool {
		return strings.Contains(line, "/go.mod ")
	})
	if len(others) == 0 || 1+len(others) > 5 {
		t.Errorf("want Highwater and 1 to 4 other modules, got:\n%s", strings.Join(others, ""))
	}
}
