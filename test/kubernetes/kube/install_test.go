//go:build kubernetes

package tests

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

// TestTheModuleInstallsFromAGitURL builds the committed module in a project that has no replace directive, and so
// with the commit of Highwater that kube/go.mod requires.
func TestTheModuleInstallsFromAGitURL(t *testing.T) {
	const module = "github.com/highwater/highwater"
	source := testkit.Path(".")
	project, repository := t.TempDir(), t.TempDir()
	run := func(program string, args ...string) string {
		t.Helper()
		cmd := exec.Command(program, args...)
		cmd.Dir = project
		cmd.Env = append(os.Environ(), "GOWORK=off", "GOPRIVATE="+module, "GIT_ALLOW_PROTOCOL=file", "GIT_CONFIG_COUNT=1",
			"GIT_CONFIG_KEY_0=url.file://"+repository+".insteadOf", "GIT_CONFIG_VALUE_0=https://"+module)
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", cmd, err, out)
		}
		return strings.TrimSpace(string(out))
	}
	run("git", "init", "--bare", "--initial-branch=main", repository)
	run("git", "-C", repository, "fetch", source, "HEAD:main")
	commit := run("git", "-C", repository, "rev-parse", "main")

	must(t, os.WriteFile(filepath.Join(project, "main.go"), []byte(`package main

import (
	"fmt"

	"`+module+`/client"
	"`+module+`/kube"
)

func main() {
	lock, err := kube.NewLock(kube.Config{Name: "widgets", Client: client.Config{Endpoints: []string{"http://127.0.0.1:8400"}}})
	fmt.Println(lock.Describe(), err)
}
`), 0o644))
	run("go", "mod", "init", "example.com/widgets")
	run("go", "get", module+"/kube@"+commit)
	run("go", "build", "-buildvcs=false", "-ldflags=-s -w", ".")
	if got := run("./widgets"); got != "controllers/widgets <nil>" {
		t.Errorf("the program printed %q", got)
	}
}
