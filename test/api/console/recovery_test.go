package console

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

func TestConsoleSaysFirstThatGrantsArePaused(t *testing.T) {
	t.Parallel()
	b := newBrowser(t)
	n := startNodes(t, []string{testbin.Current(t)}, "--paused")[0]
	testkit.Eventually(t, "the node to listen", func() error {
		return exec.Command(n.command[0], "list", "--endpoints", n.url("")).Run()
	})
	b.open(n.url(""))
	b.until(`/^Grants are paused · .*1 of 1 node healthy/.test($('#health.bad').innerText)`)
	b.see("#nodes", "yes, paused")
	b.see("#paused", "finish-recovery")
	b.checkAccessible("paused")

	n.kill()
	n.command = n.command[:len(n.command)-1]
	n.start()
	b.miss("main", "paused")
	b.see("#health", "1 of 1 node healthy")
}

func TestConsoleExplainsARestore(t *testing.T) {
	t.Parallel()
	b := newBrowser(t)
	n := startNodes(t, []string{testbin.Current(t)})[0]
	n.acquire("/job", "worker", "")
	n.acquire("/job/.done/today", "worker", "")
	for i := range 60 {
		b.check(postUntilAccepted(t.Context(), n.url(fmt.Sprint("v1/sequences/automatic/", i)), "", fmt.Sprint(i), "{}"))
	}
	n.run("sequence", "start", "orders", "1000")
	backup := filepath.Join(t.TempDir(), "backup")
	n.run("snapshot", "save", backup)
	n = startNodes(t, []string{testbin.Current(t)})[0]                                        // it knows the lease only from the backup
	b.check(postUntilAccepted(t.Context(), n.url("v1/sequences/automatic/0"), "", "0", "{}")) // waits for its floor
	n.run("snapshot", "restore", backup, "--yes", "--other-cluster")

	checkLeasesThatWereNotKept(b, n)
	b.checkAccessible("events after a restore")

	b.click("[data-tab=overview]")
	b.click("#frozen a")
	b.see("#sequences", "highwater sequence start orders VALUE")
	b.until(`$('#sequences tbody').rows.length === 1 && !$('#sequences .next').checkVisibility()`)
	b.checkAccessible("only frozen sequences")
	b.click("#only-frozen a")
	b.until(`$('#sequences tbody').rows.length === 25`)
}

// checkLeasesThatWereNotKept checks the views of a backup's leases on job and job/.done/today, whose ends are unknown.
func checkLeasesThatWereNotKept(b *browser, n *realNode) {
	b.open(n.url("#resource=job"))
	b.see("#history", "ended by a restore")
	b.until(`$('#timeline a').title === 'worker: token 1, ended by a restore'`)
	b.see("#history [data-label='Held for']", "–")
	b.click("#history tbody tr:last-child [data-label=Token] a")
	b.see("#grant", "state ended by a restore")
	b.miss("#grant", "ended at")
	if got := n.run("token", "1"); !strings.Contains(got, ", ended by a restore") {
		b.t.Errorf("highwater token printed %q, want an end without a time", got)
	}
	if got := n.run("token", "1", "--json"); strings.Contains(got, "ended_at") {
		b.t.Errorf("highwater token --json printed %q, want no ended_at", got)
	}
	b.open(n.url("#resource=job/.done/today"))
	b.see("#lease", "has no record, because a restore ended the record that was left by worker")
	b.click("[data-tab=events]")
	b.see("#events", "A restore or a recovery has discarded all events")
}

// TestConsoleAnswersAnOperator runs the next two cases.

func restoredLeasesAreExplained(o *operator) {
	o.sh(`for name in $(highwater list --json | jq -r '.leases[].resource'); do highwater revoke $name || true; done
		highwater acquire old/held --ttl 10m --min-hold 12h --lock-delay 1m --holder worker
		highwater acquire old/pool --limit 1 --ttl 10m --min-hold 12h
		highwater lock old/job --once today --wait 1m -- true
		highwater sequence start invoice-numbers 1000
		highwater snapshot save backup
		highwater snapshot restore backup --yes
		highwater acquire new --ttl 1h --wait 1m`)
	o.visit("tab=overview")
	o.see(".tiles", "Leases 4")
	o.see("#restored", "2 leases from before a restore cannot be renewed")
	o.checkAccessible("overview after a restore")
	o.click("#restored a")
	o.see("#leases", "their holders may still be working")
	o.see("#leases [data-id='old/held']", "restored: cannot be renewed")
	o.until(`$('#leases tbody').rows.length === 2`)
	o.checkAccessible("restored leases")

	o.click("#leases [data-id='old/held'] [data-label=Token] a")
	o.see("#grant", "cannot be renewed")
	o.see("#successors [data-label='Taken for']", "11 h")
	o.click("#successors th a")
	o.see("#summary", "the resource is taken for 11 h")
	o.see("#lease", "Its holder may still be working")
	o.checkAccessible("restored lease")
	o.click("#revoke")
	for _, text := range []string{"may still be working", "can run twice", "its lock delay cannot be revoked"} {
		o.see("#dialog", text)
	}
	o.checkAccessible("revocation of a restored lease")
	o.click("#confirm")
	o.see("#lease", "in its lock delay")

	o.visitResource("old/pool")
	o.see("#slots [data-label='Taken for']", "11 h")
	o.see("#slots", "restored: cannot be renewed")
	o.prints("highwater revoke old/pool/0", "its holder may still be working")
	o.visitResource("old/job/.done/today")
	o.see("#lease", "cannot be prolonged")
	o.miss("#lease", "still be working")
}

func keySeesItsOneSequence(o *operator) {
	o.visit("tab=overview")
	o.click("#logout")
	o.enter("#key", o.key(oneSequence))
	o.see("#health", "1 frozen sequence")
	o.click("#frozen a")
	o.see("#sequences", "highwater sequence start invoice-numbers VALUE")
	o.until(`$('#sequences tbody').rows.length === 1`)
	o.checkAccessible("one sequence")
}
