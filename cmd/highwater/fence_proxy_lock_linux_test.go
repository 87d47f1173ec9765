package main

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

func TestJobWritesOnlyUnderItsOwnLease(t *testing.T) {
	testkit.Requires(t, "curl")
	t.Parallel()
	endpoint, backend := clustertest.Single(t), service(t)
	current, released := command(t), testbin.Oldest(t)
	proxies := map[string]string{}
	for _, binary := range []string{current, released} {
		proxies[binary] = testkit.FreeAddr(t)
		startIn(t, "", "env", noAuthority, binary, "fence", "proxy", backend.URL, "--listen", proxies[binary], "--state-dir", t.TempDir(),
			"--rule", "* /exports/{job}/{key...} => exports/{job}")
		awaitListener(t, proxies[binary])
	}
	for _, c := range []struct {
		lock, proxy, lease, prefix string
		code                       int
		want                       string
	}{
		{current, current, "exports/daily", "daily", exitDone, "status 200"},
		{current, current, "exports/dialy", "daily", 22, "is for exports/dialy"},
		{current, current, "export/daily", "daily", exitFailed, "no rule of the proxy produces the lease export/daily"},
		{current, current, "exports --limit 2", "0", exitDone, "status 200"},
		{released, current, "exports/daily", "daily", exitDone, "status 200"},
		{current, released, "exports/daily", "daily", exitDone, "status 200"},
	} {
		args := append(strings.Fields("lock "+c.lease), "--endpoints", endpoint, "--fence-proxy", "http://"+proxies[c.proxy], "--",
			"curl", "-s", "--fail-with-body", "--noproxy", "", "-w", "status %{http_code}", "-d", "x", backend.URL+"/exports/"+c.prefix+"/a")
		job := testkit.Start(t, exec.Command(c.lock, args...))
		code, got := job.Wait(t), job.Output.String()
		if code != c.code || !strings.Contains(got, c.want) || strings.Contains(got, "status 200") != (code == exitDone) {
			t.Errorf("%+v: exit code %d, and the output %s", c, code, got)
		}
	}
}
