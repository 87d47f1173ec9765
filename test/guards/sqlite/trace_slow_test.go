//go:build slow

package sqlite_test

import (
	"os"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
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

func TestTraceIgnoresAVirtualTableWithItsShadowTables(t *testing.T) {
	t.Parallel()
	for _, module := range []string{"fts3", "FTS4", "fts5", "rtree"} {
		t.Run(module, func(t *testing.T) {
			d := empty(t, "delete")
			target := "sqlite:" + d.file
			job := func(script string) {
				t.Helper()
				if _, err := cli(t, d.file, script); err != nil {
					t.Errorf("sqlite3 failed with %q in %q, want success", err, script)
				}
			}
			job("create virtual table words using " + module + " (a, b, c); " +
				"create table words_history (n); create table lines_content (n);")
			guardtest.Fence(t, testbin.Current(t), nil, "install", "--cooperative", target)

			trace := guardtest.StartTrace(t, target, "--ignore=words")
			job("insert into words values (1, 2, 3); update words set c = 4; delete from words; " +
				"insert into words_history values (1); insert into lines_content values (1);")
			trace.Stop(1, "lines_content insert 0/1, words_history insert 0/1", `"causes":\[\]`)
		})
	}
}
