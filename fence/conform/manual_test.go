package conform

import (
	"regexp"
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

func TestManualDefinesEveryCase(t *testing.T) {
	numbers := func(file, pattern string) (all []string) {
		for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(testkit.Read(t, file), -1) {
			all = append(all, match[1])
		}
		return all
	}
	cases := numbers("fence/conform/cases.go", `(?m)^\tcase\w+ += (\d+)$`)
	defined := numbers("docs/guards/verify.md", `(?m)^\| (\d+) \|`)
	if len(cases) == 0 || !slices.Equal(cases, defined) {
		t.Errorf("the check has the cases %v, and the manual defines %v", cases, defined)
	}
}
