package machinetest

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

func TestNoEntryOfThePackageIsSkippedSilently(t *testing.T) {
	definition := testkit.Read(t, "deploy/deb/nfpm.yaml")
	if got := unknownEntries(definition); got != nil {
		t.Errorf("unknownEntries returned %q for deploy/deb/nfpm.yaml, want none", got)
	}
	for _, entry := range []string{
		"  - src: deb/a\n    dst: /a", "- {dst: /a, src: deb/a}", "  - {src: deb/a, dst: /a, file_info: {mode: 0755}}", "  - {src: other, dst: /a}",
	} {
		if unknownEntries(strings.Replace(definition, "scripts:\n", entry+"\nscripts:\n", 1)) == nil {
			t.Errorf("unknownEntries returned nothing for %q, want that entry", entry)
		}
	}
}
