package main

import (
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/KimMachineGun/automemlimit/memlimit"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// startWithMemory starts a node of its own with a value for GOMEMLIMIT, and returns its URL.
func startWithMemory(t *testing.T, limit, id, peers, members string) string {
	api := testkit.FreeAddr(t)
	startIn(t, "", "env", "GOMEMLIMIT="+limit, command(t), "serve", "--node-id", id, "--data-dir", t.TempDir(), "--token-floor=0",
		"--http-addr", api, "--cluster-addr", peers, "--initial-cluster", members, "--raft-timeout=1s")
	return "http://" + api
}

func TestNodeWithoutALimitTakesTheMachinesMemory(t *testing.T) {
	t.Parallel()
	var machine syscall.Sysinfo_t
	must(t, syscall.Sysinfo(&machine))
	total := uint64(machine.Totalram) * uint64(machine.Unit)
	cgroup, _ := memlimit.FromCgroup() // zero without a limit
	within := func(limit uint64) uint64 {
		if cgroup == 0 {
			return limit
		}
		return min(limit, cgroup)
	}
	for setting, want := range map[string]uint64{"": within(total), "off": cgroup, "1TiB": within(1 << 40)} {
		peers := testkit.FreeAddr(t)
		url := startWithMemory(t, setting, "n1", peers, "n1="+peers)
		awaitReady(t, url)
		resp, err := http.Get(url + "/metrics")
		must(t, err)
		metrics, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		must(t, err)
		gauge := regexp.MustCompile(`(?m)^highwater_memory_limit_bytes (\S+)`).FindStringSubmatch(string(metrics))
		if got, _ := strconv.ParseFloat(gauge[1], 64); uint64(got) != want {
			t.Errorf("with GOMEMLIMIT=%s, the limit is %.0f bytes, want %d", setting, got, want)
		}
	}
}

func TestFullClusterNamesTheNodeWithTheLeastMemory(t *testing.T) {
	t.Parallel()
	peers := []string{testkit.FreeAddr(t), testkit.FreeAddr(t), testkit.FreeAddr(t)}
	members := fmt.Sprintf("n1=%s,n2=%s,n3=%s", peers[0], peers[1], peers[2])
	var urls []string
	for i, limit := range []string{"1GiB", "1GiB", "64MiB"} {
		urls = append(urls, startWithMemory(t, limit, nodeID(i), peers[i], members))
	}
	at := "--endpoints=" + strings.Join(urls, ",")
	expect(t, exitDone, "healthy", "health", "--cluster", "--wait=1m", at)

	c, err := client.New(client.Config{Endpoints: urls[:1], RetryFor: 2 * time.Second})
	must(t, err)
	defer c.Close()
	const cause = "the cluster is full, and its smallest memory limit is 64 MiB, on n3"
	request := lease.AcquireRequest{Holder: "h", TTL: time.Hour, Metadata: []byte(`{"a":"` + strings.Repeat("x", 4000) + `"}`)}
	for i := 0; i < 5000 && err == nil; i++ {
		request.Resource = fmt.Sprint("r", i)
		_, err = c.Acquire(t.Context(), request)
	}
	if err == nil || !strings.Contains(err.Error(), cause) {
		t.Fatalf("the last Acquire returned %v, want a refusal with %q", err, cause)
	}
	expect(t, exitFailed, cause, "acquire", "more", "--endpoints", urls[1])
	if got := expect(t, exitFailed, cause, "health", "--cluster", at); !strings.HasPrefix(got, "full: ") {
		t.Errorf("health --cluster printed %q, want the state full", got)
	}
	expect(t, exitDone, "ready", "health", at)
	for _, command := range []string{"status", "node list"} {
		got := expect(t, exitDone, "warning: new leases are refused: "+cause, append(strings.Fields(command), at)...)
		if n := strings.Count(got, cause); n != 1 {
			t.Errorf("%s printed the cause %d times, want once", command, n)
		}
	}
	expect(t, exitDone, cause, "node", "list", "--json", at)
}
