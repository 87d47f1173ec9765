package main

import (
	"log"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/pgtest"
)

// story is the output that the README shows.
func story(t *testing.T) string { return testkit.BlockWith(t, "README.md", "text", "worker-A") }

const evictionStory = `worker-C holds the lease with token 3, writes 110, and stalls inside its transaction
worker-D waits for the lease to expire
worker-D holds the lease with token 4, and writes 112
worker-D commits: the guard has ended worker-C's session
worker-C wakes up and cannot commit: fence stale token=3 high_water=4 resource=invoices/B-1042
invoice B-1042 has amount 112
`

func tell(t *testing.T, url, story string) {
	var out strings.Builder
	if err := run(t.Context(), url, log.New(&out, "", 0)); err != nil || out.String() != story {
		t.Fatalf("run returned %v and printed:\n%s\nwant no error and:\n%s", err, &out, story)
	}
}

func TestSQLiteRejectsTheLateWrite(t *testing.T) {
	testkit.SkipIfShort(t, "waits for a lease to expire")
	t.Parallel()
	tell(t, "", story(t))
}

func TestPostgreSQLRejectsTheLateWriteAndEvictsAStalledWorker(t *testing.T) {
	t.Parallel()
	url := pgtest.Start(t).TCPURL("postgres")
	tell(t, url, story(t)+evictionStory)

	db, err := openDatabase(t.Context(), url, "")
	if err != nil {
		t.Fatalf("the example did not clean up: %v", err)
	}
	defer db.close()
	if _, err := openDatabase(t.Context(), url, ""); err == nil || !strings.Contains(err.Error(), "--database") {
		t.Errorf("opening a database in use returned %v, want an error that names --database", err)
	}
}
