package server

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
)

// Lines are appended to an existing file, even after a partial line, and a file that is moved away is recreated.
func TestAuditFileSurvivesRotationAndPartialLines(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit")
	must(t, os.WriteFile(path, []byte("before\nhalf a li"), 0o600))
	to, err := openAudit(path, nil, hclog.NewNullLogger())
	must(t, err)
	write := func(line string) {
		t.Helper()
		// Make the last check look old, whatever the clock says.
		to.(*auditFile).checked = time.Time{}
		if _, err := to.Write([]byte(line + "\n")); err != nil {
			t.Fatal(err)
		}
	}
	write("one")
	must(t, os.Rename(path, path+".1"))
	write("two")
	write("three")
	for name, want := range map[string]string{path + ".1": "before\nhalf a li\none\n", path: "two\nthree\n"} {
		if got, err := os.ReadFile(name); err != nil || string(got) != want {
			t.Errorf("%s has %q, %v; want %q", name, got, err, want)
		}
	}
	if _, err := openAudit(filepath.Join(path, "none"), nil, hclog.NewNullLogger()); err == nil || !strings.Contains(err.Error(), "--audit-log") {
		t.Errorf("a file that cannot be made: %v", err)
	}
}
