//go:build kubernetes

package chart

import (
	"regexp"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

var dockerCommand = regexp.MustCompile(`(?m)^docker .*\n`)

// manual returns the shell blocks under a heading of docs/deploy.md, which must have this many, so that a new block
// cannot go untested. It omits the commands that build and push an image.
func manual(t *testing.T, heading string, count int) []string {
	t.Helper()
	var blocks []string
	for _, block := range testkit.Blocks(t, "docs/deploy.md", "sh") {
		if block.Heading == heading {
			blocks = append(blocks, dockerCommand.ReplaceAllString(block.Text, ""))
		}
	}
	if len(blocks) != count {
		t.Fatalf("docs/deploy.md has %d shell blocks under %q, want %d", len(blocks), heading, count)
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
