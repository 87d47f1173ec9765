package generated

import (
	"regexp"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

func TestPageQuotesTheWorkerExactly(t *testing.T) {
	unindent := func(code string) string { return regexp.MustCompile(`(?m)^ +`).ReplaceAllString(code, "") }
	source := unindent(testkit.Read(t, "examples/ruby-worker/lease.rb") + testkit.Read(t, "examples/ruby-worker/worker.rb"))
	for _, block := range testkit.Blocks(t, "docs/develop/http.md", "ruby") {
		if !strings.Contains(source, unindent(block.Text)) {
			t.Errorf("http.md quotes code that the example lacks:\n%s", block.Text)
		}
	}
}
