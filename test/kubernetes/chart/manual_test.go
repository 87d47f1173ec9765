//go:build kubernetes

package chart

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

var dockerCommand = regexp.MustCompile(`(?m)^docker .*\n`)

// manual returns the shell blocks under a heading of the chart's pages, which must have this many, so that a new block
// cannot go untested. It omits the commands that build and push an image, and replaces REGISTRY.
func manual(t *testing.T, heading string, count int) []string {
	t.Helper()
	var blocks []string
	for _, block := range slices.Concat(
		testkit.Blocks(t, "docs/deploy.md", "sh"), testkit.Blocks(t, "docs/operate/kubernetes-recovery.md", "sh"),
	) {
		if block.Heading == heading {
			blocks = append(blocks, strings.ReplaceAll(dockerCommand.ReplaceAllString(block.Text, ""), "REGISTRY", registry))
		}
	}
	if len(blocks) != count {
		t.Fatalf("the manual has %d shell blocks under %q, want %d", len(blocks), heading, count)
	}
	return blocks
}

// edit replaces a placeholder or an example value, which the script must contain.
func edit(t *testing.T, script, old, replacement string) string {
	t.Helper()
	if !strings.Contains(script, old) {
		t.Fatalf("no %q in:\n%s", old, script)
	}
	return strings.ReplaceAll(script, old, replacement)
}
