package main

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/lease"
)

// The gateway stands in for a balancer: the addresses that the nodes advertise must not be needed.
func TestRaiseFromAuthorityThroughAnyNode(t *testing.T) {
	fullSuiteOnly(t)
	t.Parallel()
	dev := Dev{Nodes: 3, LogLevel: "off", raftTimeout: time.Second}
	cluster, err := dev.Start(t.Context(), io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	defer cluster.Close()
	target := "file:" + filepath.Join(t.TempDir(), "guarded")
	fenceCommand := func(want int, args ...string) string {
		t.Helper()
		var out strings.Builder
		if code := run(t.Context(), append([]string{"fence"}, args...), &out, &out); code != want {
			t.Fatalf("%s: exit code %d, want %d: %s", args, code, want, &out)
		}
		return out.String()
	}
	fenceCommand(exitDone, "install", target)
	c, err := endpointFlags{Endpoints: cluster.endpoints()}.client()
	if err != nil {
		t.Fatal(err)
	}
	for i, endpoint := range cluster.endpoints() {
		proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: endpoint[len("http://"):]})
		gateway := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/v1/cluster" {
				t.Error("the command looked up the nodes' addresses")
			}
			proxy.ServeHTTP(w, r)
		}))
		defer gateway.Close()
		grant, err := c.Acquire(t.Context(), lease.AcquireRequest{Resource: fmt.Sprint("job/", i), Holder: "h"})
		if err != nil {
			t.Fatal(err)
		}
		fenceCommand(exitDone, "raise", target, "--from-authority", "--endpoints", gateway.URL)
		if got, want := fenceCommand(exitDone, "floor", target), fmt.Sprintln(grant.Token+1); got != want {
			t.Errorf("through node %d: mark %q, want %q", i+1, got, want)
		}
	}
	stopped := httptest.NewServer(nil)
	stopped.Close()
	fenceCommand(exitNoLeader, "raise", target, "--from-authority", "--endpoints", stopped.URL)
}
