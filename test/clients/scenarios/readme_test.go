package scenarios

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

// The new module gets Highwater from this checkout, and other modules from the cache if they are there.
func TestREADMEExampleCompilesInANewModule(t *testing.T) {
	testkit.Requires(t, "go")
	t.Parallel()
	dir := t.TempDir()
	source := `package billing
		import (
			"context"
			"database/sql"
			"time"

			"github.com/highwater/highwater/client"
			"github.com/highwater/highwater/fence"
			"github.com/highwater/highwater/lease"
		)
		` + testkit.BlockWith(t, "README.md", "go", "func bill(")
	must(t, os.WriteFile(filepath.Join(dir, "bill.go"), []byte(source), 0o600))
	cache, proxy, _ := strings.Cut(strings.TrimSpace(run(t, nil, "go", "env", "GOMODCACHE", "GOPROXY")), "\n")
	for _, args := range [][]string{
		{"go", "mod", "init", "example.com/billing"},
		{"go", "mod", "edit", "-replace", "github.com/highwater/highwater=" + testkit.Path(".")},
		{"go", "mod", "tidy"},
		{"go", "build"},
	} {
		cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "GOPROXY=file://"+cache+"/cache/download,"+proxy, "GOSUMDB=off", "GOWORK=off")
		testkit.Run(t, cmd)
	}
}
