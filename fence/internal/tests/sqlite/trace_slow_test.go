//go:build slow

package sqlite_test

import (
	"os"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence/internal/guardtest"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

func TestTraceLeavesTheJobsResultsAlone(t *testing.T) {
	t.Parallel()
	d := empty(t, "delete")
	target := "sqlite:" + d.file
	d.ok("create virtual table words using fts5 (word)")
	guardtest.Fence(t, testbin.Current(t), nil, "install", "--cooperative", target)
	guardtest.StartTrace(t, target, "--", "true").Want(75, "", `\["words could not be watched[^"]*"\]`)

	trace := guardtest.StartTrace(t, target, "--ignore=words")
	out, err := cli(t, d.file, "pragma trusted_schema = off; insert into lines (rowid) values (700), (701); "+
		"select last_insert_rowid(), changes(); delete from lines; select changes();")
	if got := strings.Join(strings.Fields(out), " "); err != nil || got != "701|2 2" {
		t.Errorf("the job printed %q, %v; want 701|2 2", out, err)
	}
	trace.Stop(1, "lines insert 0/2, lines delete 0/2")
	if _, err := os.Stat(d.file + "-fence-trace"); err == nil {
		t.Error("the trace left its lock file, want none")
	}
}
