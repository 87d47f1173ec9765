package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencehttp"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/lease"
)

// putThrough writes to a resource through the proxy at addr.
func putThrough(ctx context.Context, addr, resource string, token lease.Token) error {
	ctx = fence.WithToken(ctx, fence.Token{Resource: resource, Number: int64(token)})
	r, err := http.NewRequestWithContext(ctx, http.MethodPut, "http://"+addr+"/"+resource, strings.NewReader("7"))
	if err != nil {
		return err
	}
	resp, err := new(fencehttp.Transport).RoundTrip(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return errors.New(resp.Status)
	}
	return nil
}

func TestAuthorityConfirmsEveryKindOfLease(t *testing.T) {
	endpoint := clustertest.Single(t)
	addr, _ := runProxy(t, service(t).URL, "--authority", endpoint, "--quarantine", "1ms")
	c := clustertest.Connect(t, endpoint)
	session, err := c.CreateSession(t.Context(), lease.CreateSessionRequest{Holder: "a", TTL: time.Hour})
	must(t, err)
	for resource, r := range map[string]lease.AcquireRequest{
		"invoices/plain":   {Resource: "invoices/plain", TTL: time.Hour},
		"invoices/session": {Resource: "invoices/session", Session: session.ID},
		"invoices/0":       {Resource: "invoices", Limit: 2, TTL: time.Hour},
		"invoices/second":  {Resource: "table", With: []string{"invoices/second"}, TTL: time.Hour},
	} {
		r.Holder = "a"
		grant, err := c.Acquire(t.Context(), r)
		must(t, err)
		if err := putThrough(t.Context(), addr, resource, grant.Token); err != nil {
			t.Errorf("the holder of %s got %v, want success", resource, err)
		}
		err = putThrough(t.Context(), addr, "invoices/1", grant.Token)
		if !errors.Is(err, fence.ErrFenced) || !strings.Contains(err.Error(), "needs the lease invoices/1") {
			t.Errorf("the holder of %s wrote to another resource with %v, want ErrFenced and its name", resource, err)
		}
	}
}

func TestVerifyPassesOnAProxyWithAnAuthority(t *testing.T) {
	endpoint, backend := clustertest.Single(t), service(t)
	t.Setenv("HIGHWATER_ENDPOINTS", endpoint)
	addr, _ := runProxy(t, backend.URL, "--authority", endpoint, "--quarantine", "1ms")
	proxy, file := "http://"+addr, t.TempDir()+"/paths.json"
	verify := []string{"fence", "verify", proxy, "--paths", file, "--resource", "invoices/1"}
	for url, code := range map[string]int{proxy: exitDone, backend.URL: exitFailed} {
		must(t, os.WriteFile(file, fmt.Appendf(nil, `{"read": {"http": {"url": %q}}, "paths": [{"name": "put",
			"http": {"method": "PUT", "url": %[1]q, "headers": {"Fencing-Token": "{token}"}, "body": "{value}"}}]}`,
			url+"/{resource}"), 0o600))
		if got := expect(t, code, "after its lease has ended", verify...); strings.Contains(got, "without --paths") {
			t.Errorf("verify advises a run that it refuses:\n%s", got)
		}
	}
	expect(t, exitUsage, "--dev", append(verify, "--dev")...)
	expect(t, exitDone, "the cluster confirms each token", "fence", "status", proxy)

	plain, _ := runProxy(t, backend.URL)
	if err := putThrough(t.Context(), plain, "invoices/2", 99); err != nil {
		t.Errorf("a proxy with only HIGHWATER_ENDPOINTS returned %v, want success", err)
	}
}

func TestFailoverAndRollingRestartFailNoConfirmation(t *testing.T) {
	nodes := clustertest.Start(t, clustertest.Config{})
	addr, _ := runProxy(t, service(t).URL, "--authority", strings.Join(nodes.Endpoints(), ","), "--quarantine", "1ms")
	c := nodes.Client()
	// Each write has a new resource, so that none finds a confirmation in the cache.
	writeDuring := func(name string, fault func()) {
		r := lease.AcquireRequest{Resource: name, Holder: "a", TTL: time.Hour}
		for i := range lease.MaxResources - 1 {
			r.With = append(r.With, fmt.Sprint("invoices/", name, i))
		}
		grant, err := c.Acquire(t.Context(), r)
		must(t, err)
		fault()
		for _, resource := range r.With {
			if err := putThrough(t.Context(), addr, resource, grant.Token); err != nil {
				t.Fatalf("the write to %s returned %v, want success", resource, err)
			}
		}
	}
	for i := range testkit.ByTier(t, 1, 1, 3) {
		leader := nodes.AwaitLeader()
		writeDuring(fmt.Sprint("frozen", i), func() { must(t, nodes.Pause(leader)) })
		must(t, nodes.Resume(leader))
		leader = nodes.AwaitLeader(leader)
		stopped := make(chan error, 1)
		writeDuring(fmt.Sprint("stopping", i), func() {
			go func() { _, err := nodes.Stop(t.Context(), leader); stopped <- err }()
		})
		must(t, <-stopped)
		must(t, nodes.Start(leader))
		nodes.AwaitReady(leader)
	}
}

func TestProxyRefusesSettingsThatWouldRemoveItsProtection(t *testing.T) {
	for want, flags := range map[string][]string{
		"--authority: must name":    {"--authority", ""},
		"--authority: must be URLs": {"--authority", "n1:8400"},
		"requires --authority":      {"--authority-ca", "ca.crt"},
		"--authority-ca":            {"--authority", "https://127.0.0.1:1", "--authority-ca", "missing.crt"},
		"without a separator":       {"--rule", "* /a => a,\n* /b => b"},
		"or a comment":              {"--rule", "* /a => a # first\n* /b => b"},
		`has a second "=>"`:         {"--rule", "* /a/{x} => a,* /b/{x} => b"},
	} {
		code, got := runLine(t, append([]string{"fence", "proxy", "http://127.0.0.1:1", "--listen", "127.0.0.1:0",
			"--no-authority", "--state-dir", t.TempDir(), "--rule", "PUT /c => c"}, flags...)...)
		if code == exitDone || !strings.Contains(got, want) {
			t.Errorf("%q: exit code %d, %s; want a failure with %q", flags, code, got, want)
		}
	}
}

// noAuthority is for a proxy that may be of an earlier release, which lacks the flag.
const noAuthority = "HIGHWATER_NO_AUTHORITY=true"

func TestOnlyANewStateDirectoryNeedsAnAuthority(t *testing.T) {
	t.Parallel()
	line := func(state string, flags ...string) []string {
		return append([]string{"fence", "proxy", "http://127.0.0.1:1", "--listen", "127.0.0.1:0", "--state-dir", state,
			"--rule", "PUT /a => a"}, flags...)
	}
	runUntil := func(want string, proxy *testkit.Process) {
		proxy.AwaitOutput(t, want, 1)
		proxy.AwaitOutput(t, "guarding", 1)
		proxy.Signal(t, os.Interrupt)
		proxy.Wait(t)
	}
	state := t.TempDir() + "/state"
	for range 2 { // a refusal must not make the directory look used
		expect(t, exitUsage, "--authority: is required, or else --no-authority", line(state)...)
	}
	runUntil("stale tokens pass", start(t, line(state, "--no-authority")...))
	runUntil("guarding", start(t, line(state)...))
	must(t, os.RemoveAll(state))
	expect(t, exitUsage, "is new", line(state)...)
	runUntil("new tokens wait", start(t, line(state, "--no-authority", "--authority", "http://"+testkit.FreeAddr(t))...))
}

// refusingCluster rejects the proxy's API key once the channel is closed.
type refusingCluster chan struct{}

func (c refusingCluster) Get(context.Context, string) (lease.Lease, error) {
	<-c
	return lease.Lease{}, &lease.Error{Code: lease.CodeUnauthenticated, Detail: "the API key is unknown"}
}

func TestStatusAndSealSayThatTheClusterRefusesTheProxy(t *testing.T) {
	cluster := make(refusingCluster)
	proxy, err := fencehttp.New(fencehttp.Config{
		Target: service(t).URL, Rules: []string{"PUT /a => a"}, StateDir: t.TempDir(), Authority: cluster,
	})
	must(t, err)
	defer proxy.Close()
	front := httptest.NewServer(proxy)
	defer front.Close()
	expect(t, exitDone, "not checked yet", "fence", "status", front.URL)
	close(cluster)
	err = fencehttp.Seal(fence.WithToken(t.Context(), fence.Token{Resource: "a", Number: 1}), nil, front.URL)
	if !errors.Is(err, fence.ErrBusy) || !strings.Contains(err.Error(), "API key is unknown") || strings.Contains(err.Error(), "older write") {
		t.Errorf("Seal returned %v, want ErrBusy with the cluster's reason and no other", err)
	}
	expect(t, exitFailed, "credentials", "fence", "status", front.URL)
	if got := expect(t, exitFailed, "authority_refused", "fence", "status", "--json", front.URL); strings.Contains(got, "urn:") {
		t.Errorf("status --json printed a second document:\n%s", got)
	}
}
