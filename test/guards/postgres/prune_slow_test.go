//go:build slow

package postgres_test

import (
	"os"
	osexec "os/exec"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/test/guards/internal/contract"
)

// Writers queue behind the prune's lock, so the server must not keep waiting for it.
func TestInterruptedPruneSaysSoAndLeavesNoWaiter(t *testing.T) {
	t.Parallel()
	d, binary := guarded(t), testbin.Current(t)
	endpoint := clustertest.Single(t)
	f := contract.NewPruner(t, d.contract("postgres"))
	f.Cluster = clustertest.Connect(t, endpoint)
	f.Finish("old")
	f.Finish("newest")
	d.app().ok("begin; " + claim("open", int(f.Acquire("open")[0].Number)))
	prune := testkit.Start(t, osexec.Command(binary, "fence", "prune", f.Target, "--endpoints", endpoint,
		"--older-than=0d", "--lock-timeout=1h"))
	const waiters = `select count(*)::text from pg_locks
		where not granted and database = (select oid from pg_database where datname = current_database())`
	d.until(waiters, "1")
	prune.Signal(t, os.Interrupt)
	if code := prune.Wait(t); code == 0 || !strings.Contains(prune.Output.String(), "failed: interrupted\nhint: the guard is consistent") {
		t.Errorf("fence prune exited with %d and printed %q, want it to say that it was interrupted", code, prune.Output)
	}
	d.until(waiters, "0")
}
