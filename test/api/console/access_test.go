package console

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/highwater/highwater/httpapi"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

func TestConsoleShowsAKeyWhatItMayRead(t *testing.T) {
	t.Parallel()
	b := newBrowser(t)
	const exporter, tenant = "lease:exports/ sequence:exports/", "lease:invoices/ read:invoices/late/ lease:refunds/ read:exports/0"
	authFile, key := newKeys(t, exporter, tenant, "admin:*")
	n := startNodes(t, []string{testbin.Current(t)}, "--auth-file", authFile)[0]
	n.apiKey = key(tenant)
	for i := range 24 {
		n.acquire(fmt.Sprintf("/invoices/late/%02d", i), "billing", "")
	}
	n.acquire("/refunds/1", "billing", "")
	n.acquire("/refunds/2", "billing", "")
	n.apiKey = key(exporter)
	n.acquire("/exports", "billing", `,"limit":1`)
	n.enqueue("/exports", "standby", `,"limit":1`)
	b.check(postUntilAccepted(t.Context(), n.url("v1/sequences/exports/ids"), n.apiKey, "next", "{}"))

	b.open(n.url("#resource=exports"))
	b.enter("#key", "ключ")
	b.see("#login", "only Latin letters")
	b.enter("#key", key(exporter))
	for _, c := range []struct{ view, section, text string }{
		{"resource=exports", "#slots", "exports/0 billing"},
		{"resource=exports", "#queue", "1 standby"},
		{"holder=billing", "#leases", "exports/0 billing"},
		{"tab=sequences", "#sequences", "exports/ids"},
		{"tab=events", "#events", "granted exports/0"},
		{"tab=leases", "#leases", "exports/0 billing"},
	} {
		b.open(n.url("#" + c.view))
		b.see(c.section, c.text)
		b.see("#access", "may read only: exports/")
		b.miss("main", "Permission denied")
		b.miss("main", "invoices/")
		b.checkAccessible("limited key, " + c.view)
	}

	b.click("#logout")
	b.enter("#key", key(tenant))
	b.see("#access", "may read only: exports/0, invoices/, invoices/late/, refunds/")
	b.click("#leases [data-label=Holder] a")
	b.until(`$('#holder').value === 'billing' && $('#leases tbody').rows.length === 25`)
	b.see("#leases tbody tr", "exports/0") // a permission for a single name
	b.click("#leases .next")
	b.until(`$('#leases tbody').rows.length === 2 && $('#leases th a').text === 'refunds/1'`)
	b.click("#access a:last-child")
	b.until(`$('#holder').value === 'billing' && $('#leases tbody').rows.length === 2`)
	b.miss("#access", "may read")

	b.open(n.url("#tab=events"))
	b.see("#events", "Choose one of the prefixes")
	b.click("#access a:last-child")
	b.see("#events", "refunds/2")

	b.open(n.url("#resource=exports/0"))
	b.see("#runs", "which your API key may not read")
	b.see("#queue", "a queue that your API key may not read")
	b.open(n.url("#resource=secret"))
	b.see("#lease", "Permission denied")
	b.see("#queue", "Permission denied")
	b.miss("#queue", "waiting") // the heading of the previous resource

	b.click("#logout")
	b.enter("#key", key("admin:*"))
	b.see("#access", "may read no names")
}

func TestConsoleAsksAgainAfterAPermissionIsGranted(t *testing.T) {
	t.Parallel()
	b := newBrowser(t)
	var granted atomic.Bool
	node := httpapi.New(httpapi.Config{Authority: new(fake), Cluster: cluster})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/v1/") && !granted.Load() {
			http.Error(w, `{"type":"urn:highwater:problem:forbidden","title":"Permission denied"}`, http.StatusForbidden)
			return
		}
		node.ServeHTTP(w, r)
	}))
	defer server.Close()
	for _, control := range []string{"#search button", "[data-tab=leases]"} {
		granted.Store(false)
		b.open(server.URL + "/#tab=leases")
		b.see("#leases", "Permission denied")
		b.see("#access", "Under Prefix, enter one that your API key may read")
		granted.Store(true)
		b.click(control)
		b.see("#prefixes", "1 lease")
		b.until(`$('#leases table').checkVisibility() && $('#leases tbody').rows.length > 0`)
		b.miss("main", "Permission denied")
		b.miss("#access", "API key")
	}
}
