package fencepgx_test

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/test/internal/pgtest"
)

const evictionStory = `worker-C holds the lease with token 3, writes 110, and stalls inside its transaction
worker-D waits for the lease to expire
worker-D holds the lease with token 4, and writes 112
worker-D commits: the guard has ended worker-C's session
worker-C wakes up and cannot commit: fence stale token=3 high_water=4 resource=invoices/B-1042
invoice B-1042 has amount 112
`

// This runs examples/invoice-worker.
func TestPostgreSQLRejectsTheLateWriteAndEvictsAStalledWorker(t *testing.T) {
	const name = "postgres"
	server, example := pgtest.Start(t), filepath.Join(t.TempDir(), "invoice-worker")
	testkit.Run(t, exec.Command("go", "build", "-C", testkit.Path("examples/invoice-worker"), "-buildvcs=false", "-ldflags=-w", "-o", example))
	story := testkit.BlockWith(t, "README.md", "text", "worker-A") + evictionStory
	if got := testkit.Run(t, exec.Command(example, "--database", server.TCPURL(name))); got != story {
		t.Fatalf("the example printed:\n%s\nwant:\n%s", got, story)
	}

	const inUse = "DO $$ BEGIN ASSERT to_regnamespace('fence') IS NULL; END $$; CREATE TABLE invoices ()"
	if _, err := server.Connect(t, "postgres", name).Exec(t.Context(), inUse); err != nil {
		t.Fatalf("the example did not clean up: %v", err)
	}
	out, err := exec.Command(example, "--database", server.TCPURL(name)).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "--database") {
		t.Errorf("on a database in use, the example returned %v and printed %q, want an error that names --database", err, out)
	}
}
