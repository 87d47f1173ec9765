package main

import (
	"log"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

// test/guards/fencepgx runs the example on PostgreSQL.
func TestSQLiteRejectsTheLateWrite(t *testing.T) {
	testkit.SkipIfShort(t, "waits for a lease to expire")
	t.Parallel()
	story := testkit.BlockWith(t, "README.md", "text", "worker-A")
	var out strings.Builder
	if err := run(t.Context(), "", log.New(&out, "", 0)); err != nil || out.String() != story {
		t.Fatalf("run returned %v and printed:\n%s\nwant no error and:\n%s", err, &out, story)
	}
}
