//go:build slow

package console

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/testkit/testbin"
)

// rebuild replaces the node with one that is made from a backup, and is paused. It returns what recover printed.
func (n *realNode) rebuild(backup string) string {
	n.t.Helper()
	n.kill()
	dir := n.t.TempDir()
	printed := n.run("recover", "--from-backup", backup, "--node-id", "n1", "--data-dir", dir, "--yes")
	n.command[slices.Index(n.command, "--data-dir")+1] = dir
	n.command = n.command[:slices.Index(n.command, "--token-floor")]
	n.start()
	n.run("health", "--wait", "1m")
	return printed
}

func TestRecordsBlockNoWorkAfterARecovery(t *testing.T) {
	t.Parallel()
	b := newBrowser(t)
	n := startNodes(t, []string{testbin.Current(t)})[0]
	summary := regexp.MustCompile(`Resources held: 2\. .* over in ([1-9]m|10m)`) // the records last for an hour
	wantSummary := func(command, got string) {
		t.Helper()
		if !summary.MatchString(got) {
			t.Errorf("highwater %s printed %q, want %v", command, got, summary)
		}
	}
	wantConsole := func() {
		t.Helper()
		b.open(n.url("#tab=overview"))
		b.see("#restored", "2 leases from before a restore")
		b.click("#restored a")
		b.until(`[...$('#leases tbody').rows].map((row) => row.dataset.id).join() === 'work/a,work/b'`)
	}
	for i := range 97 {
		n.acquire(fmt.Sprint("/job/.done/", i), "cron", "")
	}
	n.acquire("/job/.marker", "cron", `,"metadata":{"record":{"job":"job","label":"l","purpose":"p","removal":"r"}}`)
	n.run("acquire", "work/a", "--ttl", "10m")
	n.run("acquire", "work/b", "--ttl", "10m")
	backup := filepath.Join(t.TempDir(), "backup")
	n.run("snapshot", "save", backup)
	wantSummary("snapshot restore", n.run("snapshot", "restore", backup, "--yes"))
	wantConsole()

	wantSummary("recover", n.rebuild(backup))
	wantConsole()
	b.click("[data-tab=events]")
	b.see("#events", "A restore or a recovery has discarded all events")
	b.open(n.url("#resource=job"))
	b.see("#runs", "97 recorded runs")
	wantSummary("finish-recovery", n.run("finish-recovery", "--resume", "--yes"))
	wantConsole()

	n.run("revoke", "work/a")
	b.click("[data-tab=overview]")
	b.see("#restored", "1 lease from before a restore")
	n.run("revoke", "work/b")
	b.miss("#restored", "restore")
}

func TestConsoleExplainsARebuild(t *testing.T) {
	t.Parallel()
	b := newBrowser(t)
	n := startNodes(t, []string{testbin.Current(t)})[0]
	n.run("health", "--wait", "1m")
	// A rebuild leaves out a lease that is past its deadline only if its TTL is above a minute.
	n.run("acquire", "job", "--ttl", "61s", "--holder", "worker")
	n.run("acquire", "job/.done/today", "--ttl", "61s", "--holder", "worker")
	backup := filepath.Join(t.TempDir(), "backup")
	n.run("snapshot", "save", backup)
	n.acquire("/job/.done/today", "successor", `,"wait_ms":120000`) // returns once both leases have expired
	n.rebuild(backup)
	checkLeasesThatWereNotKept(b, n)

	n.run("finish-recovery", "--resume", "--yes")
	b.call("Emulation.setDeviceMetricsOverride", `{"width":1200,"height":800,"deviceScaleFactor":1,"mobile":false}`)
	resourceComesBeforeItsRuns(&operator{browser: b, endpoint: "http://" + n.addr, env: []string{"HIGHWATER_ENDPOINTS=" + n.url("")}})
	dialogOutlivesItsLease(b, n)
	phoneShowsWholeHolders(b, n)
	noReservationIsGuessed(b, n)
}
