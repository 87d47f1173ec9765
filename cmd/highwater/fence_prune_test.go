package main

import (
	"database/sql"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/fence/fencesqlite"
	"github.com/highwater/highwater/lease"
)

func TestPruneCommandNeedsToSeeEveryLease(t *testing.T) {
	authFile, dbFile := filepath.Join(t.TempDir(), "keys"), filepath.Join(t.TempDir(), "db")
	workerLine, worker := authLine(t, "--name=worker", "--right=lease:orders/", "--right=read:orders/")
	readerLine, reader := authLine(t, "--name=reader", "--right=read:*")
	must(t, os.WriteFile(authFile, []byte(workerLine+readerLine), 0o600))
	endpoint := startSingle(t, "--auth-file", authFile)
	t.Setenv("HIGHWATER_ENDPOINTS", endpoint)
	expect := func(succeeds bool, pattern string, args ...string) {
		t.Helper()
		var out strings.Builder
		code := run(t.Context(), append([]string{"fence"}, args...), &out, &out)
		if (code == exitDone) != succeeds || !regexp.MustCompile("(?s)"+pattern).MatchString(out.String()) {
			t.Errorf("%v: exit code %d, want %q in:\n%s", args, code, pattern, &out)
		}
	}

	db, err := sql.Open("sqlite", dbFile)
	must(t, err)
	defer db.Close()
	_, err = db.Exec("CREATE TABLE orders (id TEXT)")
	must(t, err)
	target := "sqlite:" + dbFile
	expect(true, "is guarded", "install", target, "--table=orders", "--resource=id")
	c, err := client.New(client.Config{Endpoints: []string{endpoint}, APIKey: worker, RetryFor: time.Minute})
	must(t, err)
	defer c.Close()
	for _, name := range []string{"orders/1", "orders/2", "orders/3"} {
		held, err := c.Hold(t.Context(), lease.AcquireRequest{Resource: name, Holder: "w", Seal: fencesqlite.Guard(db)})
		must(t, err)
		held.Close()
	}

	t.Setenv("HIGHWATER_API_KEY", worker)
	expect(false, `read:\*, because`, "prune", target, "--older-than=0", "--only-cluster")
	t.Setenv("HIGHWATER_API_KEY", reader)
	expect(false, "--older-than: must not be negative", "prune", target, "--older-than=-1h")
	expect(false, "to be pruned", "prune", "file:"+t.TempDir())
	expect(false, "--lock-timeout: must be from 1ms", "prune", target, "--lock-timeout=0")
	expect(false, "--lock-timeout: must be from 1ms", "prune", target, "--lock-timeout=2d")
	expect(true, "nothing to remove", "prune", target)
	expect(true, "nothing to remove", "prune", target, "--older-than=7d", "--lock-timeout=5s")
	expect(true, "would remove 2 of 3 marks", "prune", target, "--older-than=0", "--dry-run")
	expect(true, `"dry_run":true,"marks":3,"prunable":2,"removed":0`,
		"prune", target, "--older-than=0", "--dry-run", "--json")
	expect(true, "removing marks: 2 of 2.*removed 2 of 3 marks", "prune", target, "--older-than=0")
	expect(true, "after a prune, a late holder claims", "verify", target, "--dev")
	expect(true, "marks: 1, the highest is 3; names without one start at 3", "status", target)
}
