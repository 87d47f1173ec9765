package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

// awaitHealth repeats health --cluster until it has an exit code, and prints each of some texts.
func awaitHealth(t *testing.T, flags []string, wantCode int, wants ...string) {
	t.Helper()
	testkit.Eventually(t, fmt.Sprintf("health --cluster to exit with %d and print %q", wantCode, wants), func() error {
		code, got := runLine(t, append([]string{"health", "--cluster"}, flags...)...)
		for _, want := range wants {
			if code != wantCode || !strings.Contains(got, want) {
				return fmt.Errorf("exit code %d: %s", code, got)
			}
		}
		return nil
	})
}

func TestClusterHealthChecksEachAPICertificate(t *testing.T) {
	t.Parallel()
	testkit.Requires(t, "bash")
	dir, foreign := t.TempDir(), t.TempDir()
	pki(t, dir, "init", "node --id good --host 127.0.0.1 --host localhost", "node --id nameless --host 127.0.0.1",
		"node --id wrong --host other.example")
	pki(t, foreign, "init")
	n := newNodes(t)
	startAs := func(i int, name string) {
		n.startWith(i, "--tls-cert", filepath.Join(dir, name+".crt"), "--tls-key", filepath.Join(dir, name+".key"))
	}
	flags := func(ca string, addresses ...string) []string {
		return []string{"--tls-ca", ca, "--endpoints=https://" + strings.Join(addresses, ",https://")}
	}
	ca, removed := filepath.Join(dir, "ca.crt"), testkit.FreeAddr(t)
	startAs(0, "good")
	startAs(1, "good")
	startAs(2, "nameless")
	awaitHealth(t, flags(ca, removed, n.Addr(0)), exitDone, "healthy")
	byName := strings.Replace(n.Addr(2), "127.0.0.1", "localhost", 1)
	awaitHealth(t, flags(ca, n.Addr(0), byName), exitFailed, "degraded", "n3: its API", "x509")
	awaitHealth(t, flags(filepath.Join(foreign, "ca.crt"), n.Addr(0), removed), exitNoLeader,
		"unavailable: a certificate was rejected", "unknown authority")
	code, got := runLine(t, append([]string{"health"}, flags(filepath.Join(foreign, "ca.crt"), n.Addr(0))...)...)
	if code != exitNoLeader || !strings.Contains(got, "check --tls-ca") {
		t.Errorf("health with another CA exited with %d: %s; want %d and a hint at --tls-ca", code, got, exitNoLeader)
	}

	const piped = `HIGHWATER_API_KEY_FILE=<(echo key) "$0" health --cluster --wait=1m --tls-ca <(cat "$1") --endpoints "$2"`
	testkit.Run(t, exec.CommandContext(t.Context(), "bash", "-c", piped, command(t), ca, "https://"+n.Addr(0)))

	n.kill(2)
	startAs(2, "wrong")
	must(t, os.Remove(filepath.Join(dir, "good.key")))
	awaitHealth(t, flags(ca, n.Addr(0), n.Addr(1), n.Addr(2)), exitFailed, "degraded", "n3: its API", "x509")
	awaitHealth(t, flags(ca, n.Addr(0), removed), exitFailed, "degraded", "n3: its API", "x509")
	awaitHealth(t, flags(ca, n.Addr(0)), exitDone, "healthy", "warning: n2: ", "do not restart it")
	awaitHealth(t, append(flags(ca, n.Addr(0)), "--json"), exitDone, `"warnings":["n`)
}

func TestClusterHealthFindsASplitBrain(t *testing.T) {
	t.Parallel()
	a, b := startSingle(t), startSingle(t)
	awaitHealth(t, []string{"--endpoints", a}, exitDone, "healthy")
	awaitHealth(t, []string{"--endpoints", a + "," + b}, exitFailed, "degraded", "split brain", a, b)
}
