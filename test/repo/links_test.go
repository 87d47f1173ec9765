package repo

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

// repositoryFiles returns the content of each file whose name has the suffix, by path.
func repositoryFiles(t *testing.T, suffix string) map[string]string {
	root, files := os.DirFS(testkit.Path(".")), map[string]string{}
	err := fs.WalkDir(root, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		built := entry.Name() == "node_modules" || entry.Name() == "target" // by npm and Maven
		if entry.IsDir() && name != "." && (entry.Name()[0] == '.' || built) {
			return fs.SkipDir
		}
		if !strings.HasSuffix(name, suffix) {
			return nil
		}
		text, err := fs.ReadFile(root, name)
		files[name] = string(text)
		return err
	})
	if err != nil || len(files) == 0 {
		t.Fatalf("found %d files that end in %s, want some: %v", len(files), suffix, err)
	}
	return files
}

// anchors returns the fragments, with their #, that lead to the headings of a page.
func anchors(page string) (fragments []string) {
	punctuation := regexp.MustCompile(`[^\w -]`)
	for line := range strings.Lines(page) {
		if strings.HasPrefix(line, "#") {
			title := strings.TrimSpace(punctuation.ReplaceAllString(strings.ToLower(line), ""))
			fragments = append(fragments, "#"+strings.ReplaceAll(title, " ", "-"))
		}
	}
	return fragments
}

func TestManualLinksResolve(t *testing.T) {
	pages := repositoryFiles(t, ".md")
	link := regexp.MustCompile(`\]\(([\w./-]*)(#[\w-]+)?\)`)
	for name, text := range pages {
		for _, m := range link.FindAllStringSubmatch(text, -1) {
			target := name
			if m[1] != "" {
				target = path.Join(path.Dir(name), m[1])
			}
			_, err := os.Stat(testkit.Path(target))
			if err != nil || m[2] != "" && !slices.Contains(anchors(pages[target]), m[2]) {
				t.Errorf("%s: broken link %s%s", name, m[1], m[2])
			}
		}
	}
}

func TestManualIndexListsEveryPage(t *testing.T) {
	pages := repositoryFiles(t, ".md")
	for name := range pages {
		index := "docs/README.md"
		page, ok := strings.CutPrefix(name, "docs/")
		if strings.HasPrefix(page, "internals/") {
			index, page = "CONTRIBUTING.md", name
		}
		if ok && name != index && !strings.Contains(pages[index], "]("+page+")") {
			t.Errorf("%s does not link to %s", index, page)
		}
	}
}

func TestClientsGuideListsThePagesBesideIt(t *testing.T) {
	pages := repositoryFiles(t, ".md")
	for _, dir := range []string{"clients/java/", "clients/python/", "clients/typescript/", "kube/"} {
		guide := dir + "README.md"
		if got := strings.Count(pages["docs/README.md"], "](../"+dir); got != 1 {
			t.Errorf("docs/README.md has %d links into %s, want one, to %s", got, dir, guide)
		}
		for name := range pages {
			page, ok := strings.CutPrefix(name, dir)
			if ok && name != guide && !strings.Contains(pages[guide], "]("+page+")") {
				t.Errorf("%s does not link to %s", guide, page)
			}
		}
	}
}

func TestManualCitesExistingTests(t *testing.T) {
	var source strings.Builder
	for _, text := range repositoryFiles(t, "_test.go") {
		source.WriteString(text)
	}
	cited := regexp.MustCompile("`((?:Test|Benchmark|Fuzz)[A-Z]\\w+)`")
	for name, text := range repositoryFiles(t, ".md") {
		for _, m := range cited.FindAllStringSubmatch(text, -1) {
			if m[1] != "TestClient" && !strings.Contains(source.String(), "func "+m[1]+"(") { // that is a class
				t.Errorf("%s: %s does not exist", name, m[1])
			}
		}
	}
}
