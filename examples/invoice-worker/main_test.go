package main

import (
	"bufio"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"
)

const story = `three nodes are up; invoice B-1042 has amount 100
worker-A holds the lease with token 1, and stalls
the cluster's leader stops
worker-B waits for the lease to expire
worker-B holds the lease with token 2, and writes 107
worker-A's write of 105 finally reaches the database
the database rejects it: fence stale token=1 high_water=2 resource=invoices/B-1042
invoice B-1042 has amount 107
`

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
		t.Fatalf("error: %v; output:\n%s", err, &out)
	}
}

func TestSQLiteRejectsTheLateWrite(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for a lease to expire")
	}
	t.Parallel()
	tell(t, "", story)
}

func TestPostgreSQLRejectsTheLateWriteAndEvictsAStalledWorker(t *testing.T) {
	t.Parallel()
	url := startPostgres(t)
	tell(t, url, story+evictionStory)

	db, err := openDatabase(t.Context(), url, "")
	if err != nil {
		t.Fatalf("the example did not clean up: %v", err)
	}
	defer db.close()
	if _, err := openDatabase(t.Context(), url, ""); err == nil || !strings.Contains(err.Error(), "--database") {
		t.Errorf("opening a database in use: %v", err)
	}
}

// startPostgres returns the URL of a temporary server, which runs until its standard input is closed.
func startPostgres(t *testing.T) string {
	if _, err := exec.LookPath("pg_virtualenv"); err != nil || testing.Short() {
		t.Skip("requires PostgreSQL and pg_virtualenv")
	}
	free, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	free.Close()
	cmd := exec.Command("pg_virtualenv", "-t", "sh", "-c",
		`echo "postgres://$PGUSER:$PGPASSWORD@$PGHOST:$PGPORT/$PGDATABASE"; cat`)
	cmd.Env = append(os.Environ(), fmt.Sprint("PGPORT=", free.Addr().(*net.TCPAddr).Port), "LC_ALL=C.UTF-8")
	cmd.Dir, cmd.Stderr = os.TempDir(), t.Output()
	stdin, _ := cmd.StdinPipe()
	stdout, _ := cmd.StdoutPipe()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		stdin.Close()
		io.Copy(io.Discard, stdout)
		cmd.Wait()
	})
	for lines := bufio.NewScanner(stdout); lines.Scan(); {
		if strings.HasPrefix(lines.Text(), "postgres://") {
			return lines.Text()
		}
	}
	t.Fatal("PostgreSQL did not start")
	return ""
}
