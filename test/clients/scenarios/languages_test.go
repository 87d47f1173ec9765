package scenarios

import (
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

// python is the interpreter of scripts/install-test-tools, which has the libraries of the tests.
const python = "/var/cache/highwater/python/bin/python"

const nodeTools = "/var/cache/highwater/node" // see typescript/scripts/install

var compileTypeScript = sync.OnceValues(func() ([]byte, error) {
	const script = `cp -r package.json test "$0" && cp ../testdata/commit-errors.csv "$0/test" &&
		ln -s "$1" "$0" && scripts/tsc --outDir "$0/dist"`
	cmd := exec.Command("sh", "-c", script, scratch, nodeTools+"/libraries/node_modules")
	cmd.Dir = testkit.Path("clients/typescript")
	return cmd.CombinedOutput()
})

// nodeScript returns the path of a file of typescript/test in a compiled copy of the package.
func nodeScript(t testing.TB, name string) string {
	t.Helper()
	testkit.Requires(t, "node", nodeTools+"/compiler/node_modules/.bin/tsc")
	if out, err := compileTypeScript(); err != nil {
		t.Fatalf("tsc: %v\n%s", err, out)
	}
	return filepath.Join(scratch, "test", name)
}
