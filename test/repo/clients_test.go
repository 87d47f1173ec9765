package repo

import (
	"go/scanner"
	"go/token"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The test files of Python and TypeScript need different servers, so the Go tests of test/clients/scenarios list them.
// Only those for Jest are listed by a script.
func TestEveryTestFileOfAClientIsInAList(t *testing.T) {
	files := map[string]string{}
	for _, suffix := range []string{".py", ".js", ".mjs", ".cjs", ".ts", "_test.go", "scripts/check"} {
		maps.Copy(files, repositoryFiles(t, suffix))
	}
	for _, name := range unlistedTestFiles(files) {
		t.Errorf("no test of test/clients/scenarios runs %s", name)
	}

	// A comment is no list, and neither is a longer name.
	added := []string{"clients/python/tests/test_added.py", "clients/typescript/test/added.test.js"}
	for _, name := range added {
		files[name] = ""
	}
	files["test/clients/scenarios/added_test.go"] = `_ = "test_added_later added" // "test_added", "added.test.js"`
	got := slices.DeleteFunc(unlistedTestFiles(files), func(name string) bool { return !slices.Contains(added, name) })
	if !slices.Equal(got, added) {
		t.Errorf("unlistedTestFiles found %q of the added files, want %q", got, added)
	}
}

var (
	pythonTestFile     = regexp.MustCompile(`^clients/python/tests/(?:.*/)?(test_\w+)\.py$`)
	typeScriptTestFile = regexp.MustCompile(`^clients/typescript/test/(?:.*/)?([^/]+\.test\.\w+)$`)
	listedName         = regexp.MustCompile(`\btest_\w+|[\w-]+\.test\.\w+`)
)

// unlistedTestFiles takes the repository's files by name, and returns sorted names.
func unlistedTestFiles(files map[string]string) (unlisted []string) {
	lists := files["clients/typescript/scripts/check"]
	for name, text := range files {
		if path.Dir(name) == "test/clients/scenarios" && strings.HasSuffix(name, "_test.go") {
			lists += stringLiterals(text)
		}
	}
	listed := listedName.FindAllString(lists, -1)
	for name := range files {
		for _, kind := range []*regexp.Regexp{pythonTestFile, typeScriptTestFile} {
			if m := kind.FindStringSubmatch(name); m != nil && !slices.Contains(listed, m[1]) {
				unlisted = append(unlisted, name)
			}
		}
	}
	slices.Sort(unlisted)
	return unlisted
}

// stringLiterals returns those of Go source, one after the other and with their quotes.
func stringLiterals(source string) (literals string) {
	var s scanner.Scanner
	s.Init(token.NewFileSet().AddFile("", -1, len(source)), []byte(source), nil, 0)
	for _, kind, text := s.Scan(); kind != token.EOF; _, kind, text = s.Scan() {
		if kind == token.STRING {
			literals += text
		}
	}
	return literals
}
