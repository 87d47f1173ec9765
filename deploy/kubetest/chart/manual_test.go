//go:build kubernetes

package chart

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	shellBlock    = regexp.MustCompile("(?ms)^( *)```sh\n(.*?)^ *```$")
	nextHeading   = regexp.MustCompile(`(?m)^##+ `)
	dockerCommand = regexp.MustCompile(`(?m)^docker .*\n`)
)

// manual returns the shell blocks under a heading of docs/deploy.md, which must have this many, so that a new block
// cannot go untested. It omits the commands that build and push an image.
func manual(t *testing.T, heading string, count int) []string {
	t.Helper()
	page, err := os.ReadFile(filepath.Join(root, "docs/deploy.md"))
	must(t, err)
	_, section, _ := strings.Cut(string(page), "# "+heading+"\n")
	var blocks []string
	for _, match := range shellBlock.FindAllStringSubmatch(nextHeading.Split(section, 2)[0], -1) {
		unindented := strings.ReplaceAll("\n"+match[2], "\n"+match[1], "\n")[1:]
		blocks = append(blocks, dockerCommand.ReplaceAllString(unindented, ""))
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
