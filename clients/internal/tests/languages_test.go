package tests

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

// python is the interpreter of scripts/install-test-tools, which has the libraries of the tests.
const python = "/var/cache/highwater/python/bin/python"

const nodeTools = "/var/cache/highwater/node" // see typescript/scripts/install

// nodeJS is what tests run as "node". HIGHWATER_TEST_NODE is newest, lts or oldest.
var nodeJS = filepath.Join(nodeTools, cmp.Or(os.Getenv("HIGHWATER_TEST_NODE"), "newest"), "only-node/node")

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
	testkit.Requires(t, nodeJS)
	if out, err := compileTypeScript(); err != nil {
		t.Fatalf("tsc: %v\n%s", err, out)
	}
	return filepath.Join(scratch, "test", name)
}
