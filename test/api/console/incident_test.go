package console

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit/testbin"
)

// An operator works through an incident in a mixed-version cluster, behind a gateway with a path prefix.
func TestConsoleDuringIncident(t *testing.T) {
	t.Parallel()
	b := newBrowser(t)
	const app = "lease:* sequence:*"
	authFile, key := newKeys(t, app, "read:*", "operate:*")
	nodes := startNodes(t, []string{testbin.Current(t), testbin.Current(t), testbin.Oldest(t)}, "--auth-file", authFile)
	api := &url.URL{Scheme: "http", Host: nodes[0].addr}
	gateway := httptest.NewServer(http.StripPrefix("/highwater", httputil.NewSingleHostReverseProxy(api)))
	defer gateway.Close()
	post := func(id, path, body string) error {
		return postUntilAccepted(t.Context(), api.String()+"/v1/"+path, key(app), id, body)
	}
	var shards []string
	for i := range 30 {
		shards = append(shards, fmt.Sprintf(`"shards/%02d"`, i))
	}
	const hour = `"ttl_ms":3600000}`
	b.check(post("1", "leases/jobs/a%23b", `{"holder":"Stuck-`+strings.Repeat("x", 200)+`",`+hour))
	b.check(post("2", "leases", `{"resources":[`+strings.Join(shards, ",")+`],"holder":"indexer",`+hour))
	b.check(post("3", "sessions", `{"holder":"scheduler",`+hour))
	b.check(post("4", "sequences/orders", `{"count":7}`))
	waited := make(chan error, 1)
	go func() { waited <- post("5", "leases/jobs/a%23b", `{"holder":"standby","wait_ms":600000,`+hour) }()

	b.open(gateway.URL + "/highwater")
	b.enter("#key", "wrong")
	b.see("#login", "unknown API key")
	b.checkAccessible("sign-in")
	b.enter("#key", key("read:*"))
	b.see("#health", "1 more node may fail")
	b.see(".tiles", "Leases 31 Waiters 1 Sessions 1 Sequences 1")
	b.until(`$('#rate path.series0').getBBox().height > 0 && $('#latency path.series1').getAttribute('d') !== ''`)
	b.until(`$('#transfer').disabled`)
	b.checkAccessible("overview")
	checkDarkPhone(b)
	b.click("#overview tbody a")
	b.see("#queue", "1 standby")
	b.see("#timeline", "Stuck")
	b.until(`$('#revoke').disabled`)
	b.checkAccessible("resource")
	checkDarkPhone(b)

	b.click("#logout")
	b.enter("#key", key("operate:*"))
	checkLists(b)
	b.enter("#resource", "jobs/a#b")
	b.click("#revoke")
	b.click("#cancel")
	b.click("#revoke")
	b.see("#dialog", "with token 1.")
	b.checkAccessible("revoke dialog")
	b.eval(`$('#reason').value = 'hung & <b>'`)
	b.until(`$('#confirm').click(); $('#history').innerText.includes('revoked by operate:*: hung & <b>')`)
	b.check(<-waited)
	b.until(`!$('#waiting').textContent`)
	b.eval(`$('#dialog').close()`) // still open if an election hid the outcome
	b.until(`$('#timeline .revoked').offsetLeft <= $('#timeline .current').offsetLeft`)

	// A confirmation for the previous holder must not revoke its successor.
	b.eval(`$('#dialog').showModal(); $('#confirm').disabled = false`)
	b.until(`/has already ended/.test($('#failure').innerText) || $('#confirm').click()`)
	b.click("#cancel")
	b.see("#lease", "holder standby")

	b.click("[data-tab=overview]")
	b.click("#transfer")
	b.checkAccessible("transfer dialog")
	b.until(`!$('#dialog').open || $('#confirm').click()`) // a transfer can time out on a busy machine
	b.see("#notice", fmt.Sprint("Transferred leadership to ", b.eval(`$('#target').value`)))

	nodes[1].kill()
	b.see("#health", "No more nodes may fail · 2 of 3 nodes healthy")
	nodes[2].kill()
	b.see("#health", "n1 has no leader")
	b.see("#overview", "may be stale")
	b.checkAccessible("overview without a leader")
	b.click("[data-tab=leases]")
	b.see("#leases", "jobs/a#b standby")
	b.checkAccessible("stale leases")
}

func checkLists(b *browser) {
	b.click("[data-tab=sessions]")
	b.see("#sessions", "scheduler")
	b.checkAccessible("sessions")
	b.click("#sessions tbody a")
	b.see("#session", "holder scheduler")
	b.checkAccessible("session")
	b.click("[data-tab=sequences]")
	b.see("#sequences", "orders 7 active")
	b.checkAccessible("sequences")
	b.click("[data-tab=leases]")
	b.enter("#token", "1")
	b.see("#grant", "jobs/a#b")
	b.checkAccessible("token")
	b.click("[data-tab=leases]")
	b.see("#prefixes", "31 leases jobs/ 1 shards/ 30")
	b.checkAccessible("leases")
	checkDarkPhone(b)
	b.click(`#prefixes [data-id="shards/"] a`)
	b.see("#leases", "shards/24")
	b.click("#leases .next")
	b.see("#leases", "Expires in shards/25")
	b.checkAccessible("second page of a prefix")
	b.click("#crumbs a")
	b.see("#prefixes", "31 leases")
	b.enter("#holder", "stuck")
	b.until(`$('#leases tbody').rows.length === 1 && $('#leases th a').text === 'jobs/a#b'`)
}

// checkDarkPhone checks that the current view follows dark mode and needs no horizontal scrolling on a phone.
func checkDarkPhone(b *browser) {
	b.t.Helper()
	b.call("Emulation.setEmulatedMedia", `{"features":[{"name":"prefers-color-scheme","value":"dark"}]}`)
	b.call("Emulation.setDeviceMetricsOverride", `{"width":360,"height":740,"deviceScaleFactor":1,"mobile":false}`)
	b.until(`innerWidth === 360 && $('html').scrollWidth <= 360`)
	b.until(`const style = getComputedStyle($('#cluster')), red = (color) => color.match(/\d+/)[0];
		red(style.backgroundColor) < 64 && red(style.color) > 192`)
	b.call("Emulation.setDeviceMetricsOverride", `{"width":1200,"height":800,"deviceScaleFactor":1,"mobile":false}`)
}
