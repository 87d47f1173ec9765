package scenarios

import (
	"regexp"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

// Compiling controller-runtime is slow, so the README's change is compared with a program that has tests of its own.
func TestKubeREADMEMakesTheCallsOfTheExampleController(t *testing.T) {
	program := testkit.Read(t, "examples/controller/main.go")
	change := testkit.BlockWith(t, "kube/README.md", "diff", "kube.NewLock")
	// These are the imports, the calls with their first argument, and the fields.
	uses := regexp.MustCompile(`"github\S+|(?:kube|lock)\.\w+\([\w.]+|\b[A-Z]\w+:`).FindAllString(change, -1)
	if len(uses) == 0 {
		t.Fatalf("found no import, call or field in kube/README.md's change:\n%s", change)
	}
	for _, use := range uses {
		if !strings.Contains(program, use) {
			t.Errorf("kube/README.md uses %s, which examples/controller/main.go lacks", use)
		}
	}
}
