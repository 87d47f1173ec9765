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

func TestRecordsBlockNoWorkAfterARecovery(t *testing.T) {
	t.Parallel()
	b := newBrowser(t)
	n := startNodes(t, []string{testbin.Current(t)})[0]
	run := func(args ...string) string {
		return testbin.Run(t, []string{"HIGHWATER_ENDPOINTS=" + n.url("")}, append([]string{n.command[0]}, args...)...)
	}
	summary := regexp.MustCompile(`Resources held: 2\. .* over in ([1-9]m|10m)`) // the records last for an hour
	wantSummary := func(args ...string) {
		t.Helper()
		if got := run(args...); !summary.MatchString(got) {
			t.Errorf("highwater %q printed %q, want %v", args, got, summary)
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
	run("acquire", "work/a", "--ttl", "10m")
	run("acquire", "work/b", "--ttl", "10m")
	backup, rebuilt := filepath.Join(t.TempDir(), "backup"), t.TempDir()
	run("snapshot", "save", backup)
	wantSummary("snapshot", "restore", backup, "--yes")
	wantConsole()

	n.kill()
	wantSummary("recover", "--from-backup", backup, "--node-id", "n1", "--data-dir", rebuilt, "--yes")
	n.command[slices.Index(n.command, "--data-dir")+1] = rebuilt
	n.command = n.command[:slices.Index(n.command, "--token-floor")]
	n.start()
	wantConsole()
	b.click("[data-tab=events]")
	b.see("#events", "A restore or a recovery has discarded all events")
	b.open(n.url("#resource=job"))
	b.see("#runs", "97 recorded runs")

	run("revoke", "work/a")
	b.click("[data-tab=overview]")
	b.see("#restored", "1 lease from before a restore")
	run("revoke", "work/b")
	b.miss("#restored", "restore")
}
