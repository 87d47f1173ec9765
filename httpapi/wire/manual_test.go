package wire

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestManualListsEveryErrorCode(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/errors.md")
	if err != nil {
		t.Fatal(err)
	}
	for code, kind := range kinds {
		if row := fmt.Sprintf("\n| `%s` | %d |", code, kind.status); !strings.Contains(string(page), row) {
			t.Errorf("docs/reference/errors.md lacks %s with status %d", code, kind.status)
		}
	}
	if rows := strings.Count(string(page), "\n| `"); rows != len(kinds) {
		t.Errorf("docs/reference/errors.md has %d codes, and the API %d", rows, len(kinds))
	}
}
