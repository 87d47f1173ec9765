package console

import (
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/testkit/testbin"
)

func TestConsoleMarksEveryStatementWithoutAQuorum(t *testing.T) {
	t.Parallel()
	const mark = "may be stale"
	b := newBrowser(t)
	nodes := startNodes(t, slices.Repeat([]string{testbin.Current(t)}, 3))
	n1 := nodes[0]
	n1.acquire("/held", "worker", "")
	b.open(n1.url("#resource=free"))
	b.see("#lease", "not held")
	b.miss("main", mark)

	// The new leader dies, and the notice about it goes.
	b.click("[data-tab=overview]")
	b.see("#health", "3 of 3 nodes healthy")
	b.click("#transfer")
	target := b.eval(`$('#target').value = [...$('#target').options].find((o) => o.value !== 'n1').value`).(string)
	b.until(`!$('#dialog').open || $('#confirm').click()`) // a transfer can time out on a busy machine
	b.see("#notice", "Transferred leadership to "+target)
	if target == "n3" {
		slices.Reverse(nodes[1:])
	}
	nodes[1].kill()
	b.see("#health", "2 of 3 nodes healthy")
	b.miss("#notice", "Transferred")

	nodes[2].kill()
	b.see("#health", "n1 has no leader")
	b.click("[data-tab=events]")
	b.see("#events", "not ready")
	for _, c := range []struct{ view, section, statement string }{
		{"tab=overview", "#cluster", "last token 1"},
		{"tab=overview", "#overview", "Leases 1"},
		{"resource=free", "#lease", "not held"},
		{"resource=free", "#queue", "0 waiting"},
		{"resource=free", "#history", "Holders"},
		{"token=1", "#grant", "held worker"},
		{"token=99", "#grant", "token 99 has not been issued"},
		{"tab=sessions&session=0123456789abcdef0123456789abcdef", "#session", "The session has ended"},
		{"tab=sessions", "#sessions", "Session"},
		{"tab=sequences", "#sequences", "Sequence"},
		{"holder=nobody", "#leases", "Resource"},
		{"tab=leases", "#prefixes", "1 lease"},
		{"resource=held", "#lease", "holder worker"},
	} {
		b.open(n1.url("#" + c.view))
		b.see(c.section, c.statement)
		b.see(c.section, mark)
	}
	b.see("#history", mark)
	b.checkAccessible("stale resource")
	b.click("#revoke")
	b.see("#dialog", mark)
	b.click("#confirm")
	b.see("#failure", "Nothing was changed.")
	b.checkAccessible("refused revocation")

	n1.kill()
	n1.start()
	b.open(n1.url("#tab=overview"))
	b.see("#cluster", "last token unknown")
	b.see("#cluster", mark)
	b.see("#overview", "has not heard from a leader since it started")
	b.miss("#overview", "Leases 1")
	b.miss("#rate", "errors")
	b.see("#nodes [data-id=n2] [data-label=Lag]", "–")
	b.checkAccessible("restarted node")

	nodes[1].start()
	b.see("#cluster", "last token 1")
	b.miss("main", mark)
}
