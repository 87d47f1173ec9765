package httpapi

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
		"links drop filters":              linksDropFilters,
		"metadata keeps its digits":       metadataKeepsItsDigits,
		"a lock delay is shown":           lockDelayIsShown,
		"a revocation names all that end": revocationNamesAllThatEnd,
		"a slot shows its pool's waiters": slotShowsItsPoolsWaiters,
		"a token names its successor":     tokenNamesItsSuccessor,
		"outer spaces are shown":          outerSpacesAreShown,
		"inner spaces are kept":           innerSpacesAreKept,
		"reservations are explained":      reservationsAreExplained,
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
	runShownCommand(b, n)
	b.see("#lease", "in its lock delay")
}

func revocationNamesAllThatEnd(b *browser, n *realNode) {
	n.acquire("", "mover", `,"resources":["accounts/a","accounts/b","accounts/c "]`)
	b.open(n.url("#resource=accounts/b"))
	b.see("#lease", "on all resources that it covers: highwater revoke")
	b.click("#revoke")
	b.see("#dialog", "Revoke 3 resources?")
	b.see("#dialog", "accounts/a accounts/b accounts/c␣")
	b.checkAccessible("revocation of several resources")
	b.typeLine("#reason", "it hangs")
	b.see("#notice", "of accounts/a, accounts/b, accounts/c␣")
	b.see("#history", "it hangs")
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

func reservationsAreExplained(b *browser, n *realNode) {
	n.acquire("/-it's%20$queued", "web", `,"min_hold_ms":3600000`)
	b.open(n.url("#resource=-it's%20$queued"))
	b.see("#lease", "it may be a reservation")
	b.checkAccessible("reservation")
	checkDarkPhone(b)
	runShownCommand(b, n)
	b.see("#lease", "not held")
	b.miss("#lease", "reserv")

	body := `{"holder":"cron","ttl_ms":1000,"min_hold_ms":3600000}`
	b.check(postUntilAccepted(b.t.Context(), n.url("v1/leases/hourly"), "", "hourly", body))
	b.open(n.url("#resource=hourly"))
	b.see("#lease", "in its minimum hold")
	runShownCommand(b, n)
	b.see("#lease", "not held")

	n.acquire("/pair/taken", "h", "")
	n.enqueue("", "both", `,"resources":["pair/free","pair/taken"]`)
	b.open(n.url("#resource=pair/free"))
	b.see("#lease", "it is reserved for its first waiter")
	b.checkAccessible("reserved for a waiter")
}

// runShownCommand runs the command on a resource's page in a shell.
func runShownCommand(b *browser, n *realNode) {
	b.t.Helper()
	line := b.eval(`$('#lease code').textContent`).(string)
	cmd := exec.CommandContext(b.t.Context(), "/bin/sh", "-c", line)
	cmd.Env = []string{"PATH=" + filepath.Dir(n.command[0]), "HIGHWATER_ENDPOINTS=" + n.url("")}
	if out, err := cmd.CombinedOutput(); err != nil {
		b.t.Fatalf("%s: %v: %s", line, err, out)
	}
}

func TestConsoleTellsAKeyWhatItMayRead(t *testing.T) {
	t.Parallel()
	b := newBrowser(t)
	const tenant = "lease:invoices/ read:invoices/ read:exports/0"
	ring := newKeyring(t, tenant, "admin:*")
	key := func(name string) string { return strings.TrimPrefix(ring.sent[name], "Authorization: Bearer ") }
	n := startNodes(t, []string{testbin.Current(t)}, "--auth-file", ring.path)[0]
	n.apiKey = key(tenant)
	n.acquire("/invoices/1", "billing", "")
	b.open(n.url("#tab=leases"))
	b.enter("#key", n.apiKey)
	b.see("#access", "may read only: exports/0, invoices/")
	b.checkAccessible("forbidden")
	b.click("#access a:last-child")
	b.see("#leases", "invoices/1")
	b.miss("#access", "may read")

	b.click("#leases [data-label=Holder] a")
	b.click("#access a:last-child")
	b.until(`$('#holder').value === 'billing' && $('#leases').innerText.includes('invoices/1')`)

	for _, tab := range []string{"events", "sequences"} {
		b.open(n.url("#tab=" + tab))
		b.see("#"+tab, "Permission denied")
		b.click("#access a:last-child")
		b.until(`$('#%s').dataset.seen !== undefined`, tab)
	}

	b.open(n.url("#resource=exports/0"))
	b.see("#queue", "a queue that your API key may not read")
	b.open(n.url("#resource=secret"))
	b.see("#queue", "Permission denied")
	b.miss("#queue", "waiting") // the heading of the previous resource

	b.click("#logout")
	b.enter("#key", key("admin:*"))
	b.see("#access", "may read no names")
}

func TestConsoleSaysWhatToEnterIfTheNodeCannotNameThePrefixes(t *testing.T) {
	t.Parallel()
	b := newBrowser(t)
	b.open(serveExcept(t, "/v1/", 403, `{"type":"urn:highwater:problem:forbidden","title":"Permission denied"}`) + "/#tab=leases")
	b.see("#access", "Under Prefix, enter one that your API key may read")
}
