package tests

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

// Compiling controller-runtime is slow, so the README quotes a program that has tests of its own.
func TestKubeREADMEQuotesTheExampleController(t *testing.T) {
	program := strings.ReplaceAll(testkit.Read(t, "examples/controller/main.go"), "\n\t", "\n")
	for _, block := range testkit.Blocks(t, "kube/README.md", "go") {
		if !strings.Contains(program, block.Text) {
			t.Errorf("kube/README.md quotes code that examples/controller/main.go lacks:\n%s", block.Text)
		}
	}
}
