package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"testing"

	"github.com/highwater/highwater/lease"
)

// The gateway stands in for a balancer: the addresses that the nodes advertise must not be needed.
func TestRaiseFromAuthorityThroughAnyNode(t *testing.T) {
	t.Parallel()
	n := startNodes(t, "--raft-timeout=1s")
	target := "file:" + filepath.Join(t.TempDir(), "guarded")
	fenceCommand := func(want int, args ...string) string {
		t.Helper()
		return expect(t, want, "", append([]string{"fence"}, args...)...)
	}
	fenceCommand(exitDone, "install", target)
	c := n.Client()
	for i := range n.Size() {
		proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: n.Addr(i)})
		gateway := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/v1/cluster" {
				t.Error("the command looked up the nodes' addresses")
			}
			proxy.ServeHTTP(w, r)
		}))
		defer gateway.Close()
		grant, err := c.Acquire(t.Context(), lease.AcquireRequest{Resource: fmt.Sprint("job/", i), Holder: "h"})
		must(t, err)
		fenceCommand(exitDone, "raise", target, "--from-authority", "--endpoints", gateway.URL)
		if got, want := fenceCommand(exitDone, "floor", target), fmt.Sprintln(grant.Token+1); got != want {
			t.Errorf("through node %d: mark %q, want %q", i+1, got, want)
		}
	}
	stopped := httptest.NewServer(nil)
	stopped.Close()
	fenceCommand(exitNoLeader, "raise", target, "--from-authority", "--endpoints", stopped.URL)
}
