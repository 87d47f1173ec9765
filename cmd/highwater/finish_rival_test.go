package main

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path"
	"testing"

	"github.com/highwater/highwater/lease"
)

func TestFinishRecoveryChecksTheStartOfAFasterApplication(t *testing.T) {
	t.Parallel()
	n, at := startAlone(t)
	for _, name := range []string{"used", "ahead", "behind"} {
		expect(t, exitDone, "", "sequence", "start", name, "100", at)
		expect(t, exitDone, "100", "next", name, at)
	}
	n.restart(0, "--paused")
	application, highest := n.client(0), map[string]lease.Token{"ahead": 1999, "behind": 1998}
	proxy := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(&url.URL{Scheme: "http", Host: n.Addr(0)})
		if r.In.Method != http.MethodPut {
			return
		}
		name := path.Base(r.In.URL.Path)
		if err := application.EnsureSequence(t.Context(), name, highest[name]); err != nil {
			t.Errorf("EnsureSequence(%q) returned %v, want nil", name, err)
		}
	}})
	defer proxy.Close()
	finish := func(code int, want string, names ...string) {
		t.Helper()
		args := []string{"finish-recovery", "--yes", "--endpoints", proxy.URL}
		for _, name := range names {
			args = append(args, "--sequence", name+"=2000")
		}
		expect(t, code, want, args...)
	}
	finish(exitDone, "Done.", "used", "new")

	// These runs keep the floor, so they cannot rule out a lower start.
	finish(exitDone, "Done.", "ahead")
	finish(exitFailed, "has just started it at 1999", "behind")
	finish(exitFailed, "does not report", "unused")

	all := []string{"used", "new", "ahead", "behind", "unused"}
	finish(exitDone, "Done.", all...)
	expect(t, exitDone, "resumed", "resume", at)
	for _, name := range all {
		expect(t, exitDone, "2000\n", "next", name, at)
	}
}
