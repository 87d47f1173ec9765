package wire

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

func TestManualListsEveryErrorCode(t *testing.T) {
	page := testkit.Read(t, "docs/reference/errors.md")
	for code, kind := range kinds {
		if row := fmt.Sprintf("\n| `%s` | %d |", code, kind.status); !strings.Contains(page, row) {
			t.Errorf("docs/reference/errors.md lacks %s with status %d", code, kind.status)
		}
	}
	if rows := len(regexp.MustCompile("\n\\| `[a-z-]+` ").FindAllString(page, -1)); rows != len(kinds) {
		t.Errorf("docs/reference/errors.md has %d codes, and the API %d", rows, len(kinds))
	}
}
