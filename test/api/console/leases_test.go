package console

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit/testbin"
)

// The cases share a node and a browser, which are slow to start, and use names of their own.
func TestConsoleDescribesLeasesTruthfully(t *testing.T) {
	t.Parallel()
	shared := newBrowser(t)
	node := startNodes(t, []string{testbin.Current(t)})[0]
	for name, check := range map[string]func(*browser, *realNode){
		"links drop filters":               linksDropFilters,
		"empty events name their prefix":   emptyEventsNameTheirPrefix,
		"metadata keeps its digits":        metadataKeepsItsDigits,
		"a lock delay is shown":            lockDelayIsShown,
		"a revocation names all that end":  revocationNamesAllThatEnd,
		"a slot shows its pool's waiters":  slotShowsItsPoolsWaiters,
		"a token names its successor":      tokenNamesItsSuccessor,
		"outer spaces are shown":           outerSpacesAreShown,
		"inner spaces are kept":            innerSpacesAreKept,
		"no reservation is guessed":        noReservationIsGuessed,
		"a dialog outlives its lease":      dialogOutlivesItsLease,
		"a phone shows whole holders":      phoneShowsWholeHolders,
		"a revocation names the hold":      revocationNamesTheMinimumHold,
		"a hold alone is asked about":      holdAloneIsAskedAbout,
		"each dialog has its own request":  eachDialogHasItsOwnRequest,
		"a late dialog stays closed":       lateDialogStaysClosed,
		"blocked slots are listed":         blockedSlotsAreListed,
		"a long name breaks no other word": longNameBreaksNoOtherWord,
	} {
		t.Run(name, func(t *testing.T) {
			n := *node
			shared.t, n.t = t, t
			check(shared, &n)
		})
	}
}

func linksDropFilters(b *browser, n *realNode) {
	n.acquire("/invoices/1", "billing", "")
	n.acquire("/reports/1", "billing", "")
	b.open(n.url("#tab=leases&prefix=invoices/"))
	b.see("#leases", "invoices/1")
	b.miss("#leases", "reports/1")
	b.click("#leases [data-label=Holder] a")
	b.see("#leases", "reports/1")

	for tab, want := range map[string]string{"events": "invoices/", "sequences": ""} {
		b.open(n.url("#tab=leases&prefix=invoices/"))
		b.see("#crumbs", "invoices/")
		b.click("[data-tab=" + tab + "]")
		b.until(`$('#%s').checkVisibility() && $('#prefix').value === %q`, tab, want)
	}
	b.open(n.url("#tab=sequences&prefix=orders/"))
	b.until(`$('#prefix').value === 'orders/'`)
	b.click("[data-tab=leases]")
	b.see("#leases", "reports/1")
}

func emptyEventsNameTheirPrefix(b *browser, n *realNode) {
	n.acquire("/busy/1", "worker", "")
	b.open(n.url("#tab=events&prefix=quiet/"))
	b.see("#events", "No event for the prefix quiet/ in the last")
}

func metadataKeepsItsDigits(b *browser, n *realNode) {
	const metadata = `{"job":1234567890123456789,"more":[1.10,1e2,0.12345678901234567890,"7"]}`
	n.acquire("/digits", "h", `,"metadata":`+metadata)
	b.open(n.url("#resource=digits"))
	b.see("#lease", metadata)

	b.eval(`window.rawJSON = JSON.rawJSON; delete JSON.rawJSON`)
	b.see("#lease", "would round long numbers")
	b.eval(`JSON.rawJSON = window.rawJSON`)
}

func lockDelayIsShown(b *browser, n *realNode) {
	body := `{"holder":"stalled","ttl_ms":1000,"lock_delay_ms":60000}`
	b.check(postUntilAccepted(b.t.Context(), n.url("v1/leases/delayed"), "", "delayed", body))
	b.open(n.url("#resource=delayed"))
	b.see("#lease", "in its lock delay")
	b.until(`parseInt($('#lease [data-id=remaining_ms] td').innerText) < 60`) // it counts down
	b.see("#lease", "nobody can acquire it")
	b.see("#history", "expired")
	b.checkAccessible("lock delay")
	b.click("#lease [data-id=ended_token] a")
	b.see("#grant", "delayed in its lock delay")

	body = `{"holder":"cron","ttl_ms":1000,"min_hold_ms":59000,"lock_delay_ms":60000}`
	b.check(postUntilAccepted(b.t.Context(), n.url("v1/leases/held-and-delayed"), "", "held-and-delayed", body))
	b.open(n.url("#resource=held-and-delayed"))
	b.see("#lease", "until the minimum hold ends, and any lock delay too")
	b.until(`/^Nobody can acquire it for \d+ s: its minimum hold has \d+ s left, and its lock delay/.test($('#summary').innerText)`)
	b.click("#revoke")
	b.see("#dialog", "because its lock delay cannot be revoked")
	b.click("#cancel")
	runShownCommand(b, n)
	b.see("#lease", "in its lock delay")
}

func revocationNamesAllThatEnd(b *browser, n *realNode) {
	n.acquire("", "mover", `,"resources":["accounts/a","accounts/b","accounts/c "]`)
	b.open(n.url("#resource=accounts/b"))
	b.see("#lease", "accounts/b state held holder mover")
	b.click("#revoke")
	b.see("#dialog", "Revoke 3 resources?")
	b.see("#dialog", "accounts/a accounts/b accounts/c␣")
	b.checkAccessible("revocation of several resources")
	b.typeLine("#reason", "it hangs")
	b.see("#notice", "of accounts/a, accounts/b, accounts/c␣")
	b.see("#history", "it hangs")
	b.see("#lease", "not held")

	n.acquire("", "mover", `,"resources":["accounts/a","accounts/b"]`)
	printed := testbin.Run(b.t, nil, n.command[0], "revoke", "accounts/b", "--endpoints", n.url(""))
	if want := "2 resources: accounts/a, accounts/b"; !strings.Contains(printed, want) {
		b.t.Errorf("highwater revoke printed %q, want %q", printed, want)
	}
}

func blockedSlotsAreListed(b *browser, n *realNode) {
	for _, holder := range []string{"first", "second"} {
		body := `{"holder":"cron","ttl_ms":1000,"min_hold_ms":3600000,"limit":2}`
		b.check(postUntilAccepted(b.t.Context(), n.url("v1/leases/digests"), "", holder, body))
	}
	n.acquire("/digests/2", "direct", "")
	n.enqueue("/digests", "third", `,"limit":2`)
	b.open(n.url("#resource=digests"))
	b.see("#slots", "1 slot held · 2 in a minimum hold")
	b.see("#slots", "digests/0 in its minimum hold 59 min")
	b.see("#slots", "digests/2 direct")
	b.see("#queue", "1 third")
	b.miss("#lease", "not held")
	b.checkAccessible("blocked slots")
}

func longNameBreaksNoOtherWord(b *browser, n *realNode) {
	name := "long/" + strings.Repeat("0123456789", 30)
	n.acquire("/"+name, "exporter", "")
	b.call("Emulation.setDeviceMetricsOverride", `{"width":800,"height":800,"deviceScaleFactor":1,"mobile":false}`)
	for view, table := range map[string]string{"tab=events&prefix=long/": "#events", "tab=leases&prefix=long/": "#leases"} {
		b.open(n.url("#" + view))
		b.see(table, "long/0123")
		b.until(`$('html').scrollWidth <= 800 && [...$('%s tbody tr').cells].every((cell) => {
			const text = document.createRange();
			text.selectNodeContents(cell.querySelector('a') ?? cell);
			return ['', %q].includes(cell.textContent) || text.getClientRects().length === 1;
		})`, table, name)
	}
	b.checkAccessible("long name")
	checkDarkPhone(b)
}

func slotShowsItsPoolsWaiters(b *browser, n *realNode) {
	n.acquire("/exports", "first", `,"limit":1`)
	n.enqueue("/exports", "second", `,"limit":1`)
	b.open(n.url("#resource=exports/0"))
	b.see("#queue", "1 waiting for the pool")
	b.miss("#queue", "0 waiting")
	b.checkAccessible("slot")
	n.enqueue("/exports/0", "direct", "")
	b.see("#queue", "1 waiting for this name · 1 waiting for the pool")
	b.click("#queue .note a")
	b.see("#queue", "1 second")
	b.miss("#lease", "reserved")
}

func tokenNamesItsSuccessor(b *browser, n *realNode) {
	n.acquire("", "old", `,"resources":["files/a","files/b"]`)
	b.open(n.url("#resource=files/a"))
	b.see("#lease h2", "files/a")
	b.click("#revoke")
	b.click("#confirm")
	b.see("#notice", "Revoked")
	n.acquire("/files/a", "new", "")
	b.see("#history", "new")
	b.click("#history tbody tr:last-child [data-label=Token] a")
	b.see("#grant", "holder old")
	b.see("#grant", "files/a new")
	b.see("#grant", "files/b not held")
	b.checkAccessible("superseded token")
	checkDarkPhone(b)
	b.click("#successors th a")
	b.see("#lease", "holder new")
}

func outerSpacesAreShown(b *browser, n *realNode) {
	n.acquire("/pasted/a%20b", "paster", "")
	for _, c := range []struct{ field, text, shown, section string }{
		{"#prefix", " pasted/", "␣pasted/", "#leases"},
		{"#holder", "paster\u00a0", `paster\u00a0`, "#leases"},
		{"#resource", "pasted/a b ", "pasted/a b␣", "#lease"},
	} {
		b.open(n.url("#tab=leases"))
		b.until(`$('#search').checkVisibility() && [...$('#search').elements].every((e) => !e.value)`)
		b.enter(c.field, c.text)
		b.see("#spaces", c.shown)
		if c.field == "#resource" {
			b.see("#lease", c.shown+" state not held")
			b.checkAccessible("trailing space")
		}
		b.click("#spaces a")
		b.miss("#spaces", "space")
		b.see(c.section, "paster")
	}
}

func innerSpacesAreKept(b *browser, n *realNode) {
	n.acquire("/two%20%20spaces", "a  holder", "")
	b.open(n.url("#resource=two%20%20spaces"))
	b.until(`$('#lease h2').innerText === 'two  spaces'`)
	b.click("#revoke")
	b.until(`$('#question').innerText.includes('two  spaces') && $('#consequence').innerText.includes('a  holder')`)
	b.click("#confirm")
	b.until(`$('#notice').innerText.includes('two  spaces')`)
}

func noReservationIsGuessed(b *browser, n *realNode) {
	n.acquire("/-it's%20$queued", "web", `,"min_hold_ms":3600000`)
	b.open(n.url("#resource=-it's%20$queued"))
	b.see("#lease", "holder web")
	b.miss("#lease", "reserv") // a lease that has not been renewed yet looks the same
	b.miss("#lease", "highwater revoke")
	b.release("-it%27s%20$queued")
	b.see("#lease", "in its minimum hold")
	b.checkAccessible("minimum hold")
	checkDarkPhone(b)
	runShownCommand(b, n)
	b.see("#lease", "not held")

	n.acquire("/pair/taken", "h", "")
	n.enqueue("", "both", `,"resources":["pair/free","pair/taken"]`)
	b.open(n.url("#resource=pair/free"))
	b.see("#lease", "it is reserved for its first waiter")
	b.checkAccessible("reserved for a waiter")
}

func phoneShowsWholeHolders(b *browser, n *realNode) {
	b.open(n.url("#resource=backups"))
	for _, holder := range []string{"backup@host-a", "backup@host-b", "backup@" + strings.Repeat("long.", 20) + "host-c"} {
		n.acquire("/backups", holder, "")
		b.see("#lease", holder)
		b.release("backups")
	}
	b.see("#timeline", "host-c")
	for _, width := range []int{360, 1200} {
		b.call("Emulation.setDeviceMetricsOverride", `{"width":%d,"height":800,"deviceScaleFactor":1,"mobile":false}`, width)
		b.until(`innerWidth === %d && $('html').scrollWidth <= innerWidth &&
			[...$('#timeline').querySelectorAll('span')].every((label) => label.scrollWidth <= label.clientWidth)`, width)
	}
}

// runShownCommand runs the command on a resource's page in a shell.
func runShownCommand(b *browser, n *realNode) {
	b.t.Helper()
	line := b.eval(`$('#lease code').textContent`).(string)
	cmd := exec.CommandContext(b.t.Context(), "/bin/sh", "-c", line)
	cmd.Env = []string{"PATH=" + filepath.Dir(n.command[0]), "HIGHWATER_ENDPOINTS=" + n.url("")}
	out, err := cmd.CombinedOutput()
	if err != nil {
		b.t.Fatalf("%s: %v: %s", line, err, out)
	}
}
