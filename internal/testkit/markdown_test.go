package testkit

import (
	"slices"
	"strings"
	"testing"
)

const page = "# Install\n\n```sh\n# a comment\nmake\n```\n\n## Run\n\n1. Start it:\n\n   ```sh\n   serve \\\n     --fast\n   ```\n\n" +
	"```go\nmain()\n```\n"

func TestBlocksHaveTheirHeadingAndLoseTheirIndentation(t *testing.T) {
	want := []Block{{"Install", "# a comment\nmake\n", 3, 5}, {"Run", "serve \\\n  --fast\n", 12, 14}}
	if got := ParseBlocks(page, "sh"); !slices.Equal(got, want) {
		t.Errorf("ParseBlocks(page, sh) = %+v, want %+v", got, want)
	}
}

func FuzzBlocksLieWithinTheirPage(f *testing.F) {
	f.Add(page)
	f.Add("```sh\nnever closed")
	f.Fuzz(func(t *testing.T, page string) {
		for _, b := range ParseBlocks(page, "sh") {
			if b.End > strings.Count(page, "\n")+1 || strings.Count(b.Text, "\n") != b.End-b.Start {
				t.Errorf("ParseBlocks(%q) returned %+v, want lines of the page", page, b)
			}
		}
	})
}
