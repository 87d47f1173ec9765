package console

import (
	"fmt"
	"os/exec"
	"path/filepath"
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
	run := func(args ...string) {
		testkit.Run(t, exec.Command(n.command[0], append(args, "--endpoints", n.url(""))...))
	}
	n.acquire("/job", "worker", "")
	for i := range 60 {
		b.check(postUntilAccepted(t.Context(), n.url(fmt.Sprint("v1/sequences/automatic/", i)), "", fmt.Sprint(i), "{}"))
	}
	run("sequence", "start", "orders", "1000")
	backup := filepath.Join(t.TempDir(), "backup")
	run("snapshot", "save", backup)
	n = startNodes(t, []string{testbin.Current(t)})[0]                                        // it knows the lease only from the backup
	b.check(postUntilAccepted(t.Context(), n.url("v1/sequences/automatic/0"), "", "0", "{}")) // waits for its floor
	run("snapshot", "restore", backup, "--yes", "--other-cluster")

	b.open(n.url("#resource=job"))
	b.see("#history", "ended by a restore")
	b.until(`$('#timeline a').title.endsWith('ended by a restore')`)
	b.click("#history tbody tr:last-child [data-label=Token] a")
	b.see("#grant", "state ended by a restore")

	b.click("[data-tab=overview]")
	b.click("#frozen a")
	b.see("#sequences", "highwater sequence start orders VALUE")
	b.until(`$('#sequences tbody').rows.length === 1 && !$('#sequences .next').checkVisibility()`)
	b.checkAccessible("only frozen sequences")
	b.click("#only-frozen a")
	b.until(`$('#sequences tbody').rows.length === 25`)
}
