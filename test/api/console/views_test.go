package console

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/highwater/highwater/httpapi"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/lease"
)

func TestConsoleShowsEventsWhenOlderOnesAreGone(t *testing.T) {
	t.Parallel()
	b := newBrowser(t)
	f := &fake{oldest: 5990, events: []lease.Event{grant(5999, "burst/older"), grant(6000, "burst/newest")}}
	b.open(f.serve(t) + "/#tab=events")
	b.see("#events tbody tr", "burst/newest")
	b.see("#events", "burst/older")
	b.checkAccessible("events")
}

func TestConsoleShowsPoolsVersionsAndWarnings(t *testing.T) {
	t.Parallel()
	b := newBrowser(t)
	f := new(fake)
	node := httpapi.New(httpapi.Config{Authority: f, Cluster: func() wire.Cluster {
		return wire.Cluster{Node: "n1", Leader: "n1", FailureTolerance: new(0), Nodes: []wire.Node{
			{ID: "n1", Healthy: true, Version: "v0.16.0", Commit: "1a2b3c4d5e", OwnReason: "its API certificate expires"},
			{ID: "n2", Version: "v0.15.0", OwnReason: "not responding: timed out", HTTPAddr: "n2:8400", ClusterAddr: "[::1]:8401"},
		}}
	}})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/v1/leases/exports":
			w.WriteHeader(http.StatusNotFound)
			io.WriteString(w, `{"type":"urn:highwater:problem:not-held"}`)
		case "/v1/inspect/slots/exports":
			io.WriteString(w, `{"slots":[{"resource":"exports/2","reason":"held","holder":"w2","token":7,"remaining_ms":5000},
				{"resource":"exports/10","reason":"lock_delay","remaining_ms":9000}]}`)
		case "/v1/queues/exports":
			io.WriteString(w, `{"waiters":[{"holder":"late","waited_ms":1000,"node":"n1","limit":11}]}`)
		default:
			node.ServeHTTP(w, r)
		}
	}))
	defer server.Close()
	b.open(server.URL + "/")
	b.see("#health", "1 of 2 nodes healthy · 1 warning")
	b.see("#nodes", "yes, its API certificate expires 0 v0.16.0+1a2b3c4")
	b.see("#nodes", "no, not responding: timed out 0 v0.15.0 n2:8400 [::1]:8401")
	b.see("header", "Stop refreshing")
	b.open(server.URL + "/#resource=exports")
	b.see("#slots", "1 slot held · 1 in a lock delay Slot Holder Token Taken for exports/2 w2 7 5 s exports/10 in its lock delay 9 s")
	b.see("#queue", "Pool limit 1 late 1 s n1 11")
	b.checkAccessible("pool")
}

func TestConsoleShowsAWarningAboutTheClusterOnce(t *testing.T) {
	t.Parallel()
	b := newBrowser(t)
	f := new(fake)
	const shared = "tokens are not protected against a rollback of storage: %s; " +
		"see Tokens are not protected in docs/incidents.md"
	long := strings.Repeat("its disk is slow, ", 30)
	server := httptest.NewServer(httpapi.New(httpapi.Config{Authority: f, Cluster: func() wire.Cluster {
		return wire.Cluster{Node: "n1", Leader: "n1", FailureTolerance: new(1), Nodes: []wire.Node{
			{ID: "n1", Healthy: true, Version: "v0.16.0", ClusterWarning: fmt.Sprintf(shared, "n2 differs")},
			{ID: "n2", Healthy: true, Version: "v0.16.0", OwnReason: "first; last", ClusterWarning: fmt.Sprintf(shared, "n1 differs")},
			{ID: "n3", Healthy: true, Version: "v0.16.0", Commit: "1a2b3c4d5e", OwnReason: long},
		}}
	}}))
	defer server.Close()
	b.call("Emulation.setDeviceMetricsOverride", `{"width":1280,"height":800,"deviceScaleFactor":1,"mobile":false}`)
	b.open(server.URL + "/")
	b.see("#health", "3 of 3 nodes healthy · 3 warnings")
	b.see("#warning", fmt.Sprintf(shared, "n2 differs"))
	b.see("#nodes", "n1 yes 0 v0.16.0 n2 yes, first; last 0 v0.16.0")
	lines := b.eval(`const text = new Range();
		text.selectNodeContents($('#nodes [data-id=n3] [data-label=Version]')); text.getClientRects().length`)
	if lines != 1.0 {
		t.Errorf("beside a long warning, the version takes %v lines, want 1", lines)
	}
}

func TestConsoleWarnsOfFrozenSequences(t *testing.T) {
	t.Parallel()
	b := newBrowser(t)
	f := new(fake)
	server := httptest.NewServer(httpapi.New(httpapi.Config{Authority: f, Cluster: func() wire.Cluster {
		nodes := []wire.Node{{ID: "n1", Healthy: true}, {ID: "n2", Healthy: true}, {ID: "n3", Healthy: true}}
		return wire.Cluster{Node: "n1", Leader: "n1", FailureTolerance: new(1), Nodes: nodes, FrozenSequenceCount: 2}
	}}))
	defer server.Close()
	b.open(server.URL + "/")
	b.see("#health.warn", "3 of 3 nodes healthy · 2 frozen sequences")
	b.see("#frozen:not([hidden])", "issues nothing until you restart it")
	b.see("#frozen", "highwater sequence start NAME VALUE")
}

// serveExcept serves the fake, except for the given path, which always gets the same response.
func serveExcept(t *testing.T, pattern string, status int, body string) string {
	mux := http.NewServeMux()
	mux.Handle("/", httpapi.New(httpapi.Config{Authority: new(fake), Cluster: cluster}))
	mux.HandleFunc("/v1/tokens/7", func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, `{"token":7,"state":"current","holder":"h"}`) // as in the fake's history
	})
	mux.HandleFunc(pattern, func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		io.WriteString(w, body)
	})
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return server.URL
}

func TestConsoleGivesTheCommandForEachFrozenSequence(t *testing.T) {
	t.Parallel()
	b := newBrowser(t)
	b.open(serveExcept(t, "/v1/sequences", 200,
		`{"sequences":[{"name":"-a b","frozen":true},{"name":"live"},{"name":"orders","last":7,"frozen":true}]}`,
	) + "/#tab=sequences")
	b.see("#sequences", "A frozen sequence issues nothing")
	b.see("#sequences", "highwater sequence start -- '-a b' VALUE highwater sequence start orders VALUE")
	b.checkAccessible("frozen sequences")
}

func TestConsoleRepeatsTheOutcomeOfAFailedAction(t *testing.T) {
	t.Parallel()
	b := newBrowser(t)
	const problem = `{"type":"urn:highwater:problem:%s","title":"Failed","applied":%q}`
	for _, c := range []struct{ body, want string }{
		{fmt.Sprintf(problem, "no-leader", "no"), "Failed. Nothing was changed."},
		{fmt.Sprintf(problem, "outcome-unknown", "unknown"), "Failed. The change may have been applied."},
		{`{"applied":"no"}`, "HTTP 503, not from a node. The change may have been applied."},
	} {
		b.open(serveExcept(t, "DELETE /v1/leases/", 503, c.body) + "/#resource=a")
		b.miss("#dialog", "Revoke")
		b.click("#revoke")
		b.click("#confirm")
		b.see("#failure", c.want)
	}

	// The node refuses a retry, but the first attempt is still unknown.
	b.eval(fmt.Sprintf(`window.fetch = async () => new Response(%q, {status: 503})`, fmt.Sprintf(problem, "no-leader", "no")))
	b.click("#confirm")
	b.see("#failure", "Failed. The change may have been applied.")
}

func TestConsoleDoesNotTakeAGatewaysErrorForAFreeResource(t *testing.T) {
	t.Parallel()
	b := newBrowser(t)
	b.open(serveExcept(t, "/v1/leases/", 404, "no such route") + "/#resource=a")
	b.see("#lease", "HTTP 404, not from a node")
	b.miss("#lease", "not held")
}

func TestConsoleShowsDataAndErrorsAsText(t *testing.T) {
	t.Parallel()
	b := newBrowser(t)
	hostile := grant(6000, "<script>alert(1)</script>")
	hostile.Holder = "<img src=x onerror=alert(2)>: \u2028." // JavaScript treats U+2028 as a line ending
	f := &fake{events: []lease.Event{hostile}}
	b.open(f.serve(t) + "/#token=7&resource=a%E2%80%AEb&prefix=%3C") // as linked by older versions
	b.see("#health", "n1 has no leader")
	b.see("#grant", "revoked by ops")
	b.see("#lease", `a\u202eb`)
	b.see("#queue", "1 waiting")
	b.click("[data-tab=events]")
	b.see("#events", hostile.Resource+" <img src=x onerror=alert(2)>: .")

	f.failure.Store(&lease.Error{Code: lease.CodeNoLeader, Detail: "election in progress"})
	b.click("[data-tab=leases]")
	b.see("#leases", "election in progress")

	// A search continues through empty pages.
	node := httpapi.New(httpapi.Config{Authority: f, Cluster: cluster})
	sparse := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if after := r.FormValue("after"); r.URL.Path == "/v1/inspect/leases" && len(after) < 3 {
			fmt.Fprintf(w, `{"leases":[],"next":"%s0"}`, after)
			return
		}
		node.ServeHTTP(w, r)
	}))
	defer sparse.Close()
	b.open(sparse.URL + "/#holder=h")
	b.see("#leases", "a/1 h 7")
}
