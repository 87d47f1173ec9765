package conform

import (
	"os"
	"regexp"
	"slices"
	"testing"
)

func TestManualDefinesEveryCase(t *testing.T) {
	numbers := func(file, pattern string) (all []string) {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range regexp.MustCompile(pattern).FindAllSubmatch(text, -1) {
			all = append(all, string(match[1]))
		}
		return all
	}
	cases := numbers("cases.go", `(?m)^\tcase\w+ += (\d+)$`)
	defined := numbers("../../docs/guards/verify.md", `(?m)^\| (\d+) \|`)
	if len(cases) == 0 || !slices.Equal(cases, defined) {
		t.Errorf("the check has the cases %v, and the manual defines %v", cases, defined)
	}
}
