package console

import (
	"fmt"

	"github.com/highwater/highwater/internal/testkit/testbin"
)

// TestConsoleDescribesLeasesTruthfully runs these cases.

const hourlyHold = `,"min_hold_ms":3600000`

// release releases the lease that the page shows.
func (b *browser) release(resource string) {
	b.t.Helper()
	b.until(`fetch('v1/leases/%s?token=' + $('#lease [data-id=token] td').innerText, {method: 'DELETE'}).then((r) => r.ok)`, resource)
}

// delayRequests makes the page's requests that match a condition on path and options wait for a call of proceed().
func (b *browser) delayRequests(condition string) {
	b.eval(fmt.Sprintf(`const original = fetch, delayed = [];
		window.isDelayed = () => delayed.length > 0;
		window.proceed = () => { window.fetch = original; return Promise.allSettled(delayed.map((send) => send())) };
		window.fetch = (path, options) => !(%s) ? original(path, options) : new Promise((resolve, reject) => {
			delayed.push(() => original(path, options).then(resolve, reject));
		})`, condition))
}

func revocationNamesTheMinimumHold(b *browser, n *realNode) {
	n.acquire("/daily/running", "cron", hourlyHold)
	b.open(n.url("#resource=daily/running"))
	b.see("#hold", "minimum hold for another")
	b.click("#revoke")
	b.see("#dialog", "Revoke daily/running, and end its minimum hold?")
	b.see("#dialog", "can run twice")
	b.checkAccessible("revocation with a minimum hold")
	b.click("#confirm")
	b.see("#notice", "of daily/running, and ended its minimum hold")
	b.see("#lease", "not held")
	b.miss("#history", "minimum hold")
}

func holdAloneIsAskedAbout(b *browser, n *realNode) {
	n.acquire("/daily/finished", "cron", hourlyHold)
	b.open(n.url("#resource=daily/finished"))
	b.see("#lease h2", "daily/finished")
	b.click("#revoke")
	b.see("#dialog", "Revoke daily/finished")
	b.release("daily/finished")
	b.click("#confirm")
	b.see("#dialog", "The lease has ended. End the minimum hold on daily/finished?")
	b.checkAccessible("end of a minimum hold")
	b.click("#cancel")
	b.see("#lease", "in its minimum hold")
	b.miss("#notice", "Revoked")
	b.see("#revoke", "End the hold")
	b.click("#revoke")
	b.click("#confirm")
	b.see("#notice", "Ended the minimum hold of token")
	b.see("#lease", "not held")

	// The holder releases between the console's check and its request.
	n.acquire("/daily/racing", "cron", hourlyHold)
	b.open(n.url("#resource=daily/racing"))
	b.see("#lease h2", "daily/racing")
	b.click("#revoke")
	b.delayRequests(`path.includes('force=true')`)
	b.click("#confirm")
	b.until(`isDelayed()`)
	b.release("daily/racing")
	b.eval(`proceed()`)
	b.see("#notice", "Its lease had already ended")
	b.miss("#notice", "Revoked")
}

func eachDialogHasItsOwnRequest(b *browser, n *realNode) {
	for _, c := range []struct{ name, notice string }{{"succeeds", "Revoked token"}, {"fails", "of dialogs/fails failed"}} {
		n.acquire("/dialogs/"+c.name, "first", "")
		n.acquire("/dialogs/after-"+c.name, "second", "")
		b.open(n.url("#resource=dialogs/" + c.name))
		b.see("#history", "first")
		b.click("#revoke")
		b.delayRequests(`path.includes('force=true')`)
		b.click("#confirm")
		b.see("#waiting", "Waiting for the cluster")
		if c.name == "fails" {
			b.release("dialogs/fails")
		}
		b.call("Input.dispatchKeyEvent", `{"type":"keyDown","key":"Escape","windowsVirtualKeyCode":27}`)
		b.until(`!$('#dialog').open`)

		b.open(n.url("#resource=dialogs/after-" + c.name))
		b.see("#history", "second")
		b.click("#revoke")
		b.see("#dialog", "Revoke dialogs/after-")
		b.until(`!$('#confirm').disabled && !$('#waiting').checkVisibility()`)
		b.eval(`proceed()`)
		b.see("#notice", c.notice)
		b.until(`$('#dialog').open && !$('#failure').checkVisibility()`)
		b.click("#cancel")
		b.see("#lease", "holder second")
	}
}

func dialogOutlivesItsLease(b *browser, n *realNode) {
	for _, c := range []struct{ resource, more, successor, want string }{
		{"outlived/taken", "", "second", `second now holds outlived\/taken with token \d+`},
		{"outlived/free", "", "", `nobody holds outlived\/free now`},
		{"outlived/hold", hourlyHold, "", `nobody holds outlived\/hold now`},
	} {
		n.acquire("/"+c.resource, "first", c.more)
		b.open(n.url("#resource=" + c.resource))
		b.see("#lease h2", c.resource)
		b.click("#revoke")
		b.see("#dialog", "Revoke "+c.resource)
		testbin.Run(b.t, nil, n.command[0], "revoke", c.resource, "--endpoints", n.url(""))
		if c.successor != "" {
			n.acquire("/"+c.resource, c.successor, "")
		}
		b.click("#confirm")
		b.until(`/^The lease with token \d+ has already ended, and %s\.$/.test($('#failure').innerText) &&
			$('#confirm').disabled && !$('#waiting').textContent`, c.want)
		b.click("#cancel")
	}
}

func lateDialogStaysClosed(b *browser, n *realNode) {
	n.acquire("/dialogs/left", "leaver", "")
	b.open(n.url("#resource=dialogs/left"))
	b.see("#history", "leaver")
	b.delayRequests(`path.includes('v1/tokens/')`)
	b.click("#revoke")
	b.click("[data-tab=sessions]")
	b.see("#sessions", "Session")
	b.eval(`proceed()`)
	b.click("[data-tab=sequences]") // a modal dialog would cover it
	b.see("#sequences", "Sequence")
	b.miss("#notice", "revoked")
}
