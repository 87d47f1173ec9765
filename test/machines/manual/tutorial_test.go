package manual

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

// This test follows docs/tutorial.md, ports and all, with this binary instead of an installed one. It builds the
// worker first, because the shell that runs the rest has no network to download modules from.
func TestTutorialWorksAsPrinted(t *testing.T) {
	t.Parallel()
	const page = "docs/tutorial.md"
	testkit.Requires(t, "sqlite3", "pkill")
	reader, text := newIsolatedShell(t), testkit.Read(t, page)
	program := regexp.MustCompile("(?s)Save this as `(\\S+)`:\n\n```go\n(.*?)```.*?```sh\n(.*?)```").FindStringSubmatch(text)
	if program == nil {
		t.Fatalf("%s has no program followed by the commands that build it", page)
	}
	must(t, os.WriteFile(filepath.Join(reader.dir, program[1]), []byte(program[2]), 0o600))
	builder := newShell(t, nil, "WORK="+reader.dir, "GOSUMDB=off", "GOWORK=off")
	builder.must(`cd "$WORK"; export GOPROXY=file://$(go env GOMODCACHE)/cache/download,$(go env GOPROXY)`)
	builder.must(program[3])
	t.Cleanup(func() { // the page's nodes are no children of the shell, so they would outlive it
		files, _ := filepath.Glob(filepath.Join(reader.dir, "trial/n?/pid"))
		for _, file := range files {
			_ = exec.Command("pkill", "-KILL", "--pidfile", file, "--exact", "highwater").Run() // one may be dead already
		}
	})
	reader.follow(page, nil, nil)
}
