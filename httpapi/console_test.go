package httpapi

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/highwater/highwater/lease"
)

// The page loads only its own files, cannot turn data into script, and cannot be framed.
func TestConsoleIsIsolated(t *testing.T) {
	_, addr := serve(t)
	page := send(t, addr, "GET", "/", "")
	files := regexp.MustCompile(`(?:src|href)="([^"#]*)"`).FindAllStringSubmatch(string(page.body), -1)
	if len(files) != 3 {
		t.Errorf("the page loads %v", files)
	}
	answers := []response{page}
	for _, file := range files {
		if file[1] != "data:," { // no icon
			answers = append(answers, send(t, addr, "GET", "/"+file[1], ""))
		}
	}
	for _, a := range answers {
		policy := a.Header.Get("Content-Security-Policy")
		if a.StatusCode != 200 || a.Header.Get("Referrer-Policy") != "no-referrer" || strings.Contains(policy, "unsafe") ||
			!strings.Contains(policy, "default-src 'none'") || !strings.Contains(policy, "frame-ancestors 'none'") {
			t.Errorf("%d %v", a.StatusCode, a.Header)
		}
	}
}

func TestConsoleShowsDataAndErrorsAsText(t *testing.T) {
	t.Parallel()
	b := newBrowser(t)
	f, addr := serve(t)
	hostile := event(6000, lease.EventGranted, "<script>alert(1)</script>")
	hostile.Holder = "<img src=x onerror=alert(2)>: \u2028." // JavaScript treats U+2028 as a line ending
	f.addEvents(hostile)
	b.open("http://" + addr + "/#token=7&resource=a%E2%80%AEb&prefix=%3C") // as linked by older versions
	b.see("#health", "n1 has no leader")
	b.see("#grant", "revoked by ops")
	b.see("#lease", `a\u202eb`)
	b.see("#queue", "1 waiting")
	b.click("[data-tab=events]")
	b.see("#events", hostile.Resource+" <img src=x onerror=alert(2)>: .")

	f.set(func(f *fake) { f.err = &lease.Error{Code: lease.CodeNoLeader, Detail: "election in progress"} })
	b.click("[data-tab=leases]")
	b.see("#leases", "election in progress")

	// A search continues through empty pages.
	node := New(Config{Authority: f, Cluster: cluster})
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
