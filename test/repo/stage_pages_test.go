//go:build linux

package repo

import (
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

// A source file reads a page if one of its strings is the page's path. Python's and Java's tests name the pages
// beside their code without a directory.
func TestChangedPageChoosesTheStagesThatReadIt(t *testing.T) {
	testkit.Requires(t, "bash")
	pages := repositoryFiles(t, ".md")
	path := regexp.MustCompile(`"(?:\.\./)*(\w[\w/-]*\.md)"`)
	homes := map[string]string{".py": "clients/python/", ".java": "clients/java/", ".ts": "clients/typescript/"}
	var readers strings.Builder
	for _, suffix := range []string{".go", ".py", ".java", ".ts"} {
		for name, text := range repositoryFiles(t, suffix) {
			// The kit reads pages for its callers, whose stages are not its own.
			if !strings.Contains(text, `.md"`) || strings.HasPrefix(name, "internal/testkit/") {
				continue
			}
			for _, match := range path.FindAllStringSubmatch(text, -1) {
				for _, dir := range []string{homes[suffix], "", "docs/", "docs/develop/"} {
					if _, ok := pages[dir+match[1]]; ok {
						readers.WriteString(name + " " + dir + match[1] + "\n")
						break
					}
				}
			}
		}
	}
	if readers.Len() == 0 {
		t.Fatal("found no source file that reads a page")
	}
	cmd := exec.Command("bash", "-ec", `. "$0"
		sort -u | while read -r reader page; do
			stage=$(owner_of "$reader")
			[[ " $(stages_for "$page") " = *" $stage "* ]] || echo "$page lacks $stage, for $reader"
		done`, testkit.Path("scripts/test-stages"))
	cmd.Stdin = strings.NewReader(readers.String())
	if missing := testkit.Run(t, cmd); missing != "" {
		t.Errorf("in stages_for of scripts/test-stages:\n%s", missing)
	}
}
