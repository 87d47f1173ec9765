//go:build slow

package compat

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/internal/shell"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/lease"
)

// emulatedARM returns a script that runs this checkout, built for arm64 as a release is, under qemu-user.
func emulatedARM(t *testing.T) string {
	testkit.Requires(t, "qemu-aarch64")
	dir := t.TempDir()
	binary, script := filepath.Join(dir, "arm64"), filepath.Join(dir, "highwater")
	build := exec.Command("go", "build", "-C", testkit.Path("."), "-buildvcs=false", "-ldflags=-w", "-o", binary, "./cmd/highwater")
	build.Env = append(os.Environ(), "GOARCH=arm64", "CGO_ENABLED=0")
	testkit.Run(t, build)
	qemu, err := exec.LookPath("qemu-aarch64")
	must(t, err)
	// A concurrent fork would hold the file open for writing, and executing it would then fail.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	must(t, os.WriteFile(script, fmt.Appendf(nil, "#!/bin/sh\nexec %s %s \"$@\"\n", shell.Quote(qemu), shell.Quote(binary)), 0o755))
	return script
}

func TestARMAndAMDNodesWorkTogether(t *testing.T) {
	t.Parallel()
	amd, arm := testbin.Current(t), emulatedARM(t)
	t.Run("one cluster", func(t *testing.T) { testMixedArchitectures(t, amd, arm) })
	for name, pair := range map[string][2]string{"amd64 to arm64": {amd, arm}, "arm64 to amd64": {arm, amd}} {
		for _, store := range []string{"wal", "bolt"} {
			t.Run(name+" on "+store, func(t *testing.T) { testDataMoves(t, pair[0], pair[1], store) })
		}
	}
}

// testMixedArchitectures lets a node of each architecture lead, while clients use all nodes.
func testMixedArchitectures(t *testing.T, amd, arm string) {
	c := clustertest.New(t, clustertest.Config{Binary: amd, Args: []string{"--raft-timeout=2s"}})
	c.Use(1, arm)
	c.Use(2, arm)
	must(t, c.StartAll())
	c.AwaitReady(0, 1, 2)
	var issued sync.Map
	for _, leader := range []string{"n1", "n2"} {
		testkit.Eventually(t, leader+" to lead", func() error {
			_, err := c.Client().MoveLeader(t.Context(), leader)
			return err
		})
		populate(server{c, t}, leader)
		var workers sync.WaitGroup
		for i := range 2 * c.Size() {
			own := clustertest.Connect(t, c.Endpoint(i%c.Size()))
			workers.Go(func() {
				for range 25 {
					numbers, err := contend(t, own, fmt.Sprint("worker-", i))
					if err != nil {
						t.Errorf("worker %d, while %s leads: %v", i, leader, err)
						return
					}
					for _, number := range numbers {
						if _, repeated := issued.LoadOrStore(number, true); repeated {
							t.Errorf("%s was issued twice", number)
						}
					}
				}
			})
		}
		workers.Wait()
		testkit.Eventually(t, "equal digests", func() error {
			var states []string
			for i := range c.Size() {
				view, err := c.View(t.Context(), i)
				if err != nil {
					return err
				}
				states = append(states, fmt.Sprint(view.Digest, " at entry ", view.AppliedIndex))
			}
			if len(slices.Compact(slices.Clone(states))) > 1 {
				return fmt.Errorf("the nodes have %s", strings.Join(states, ", "))
			}
			return nil
		})
	}
}

// contend waits for a resource that all workers want, takes a value, and renews and releases the lease.
func contend(t *testing.T, c *client.Client, holder string) (numbers []string, err error) {
	held, err := c.Acquire(t.Context(), lease.AcquireRequest{Resource: "shared", Holder: holder, TTL: time.Minute, Wait: time.Minute})
	if err != nil {
		return nil, err
	}
	values, err := c.Next(t.Context(), lease.NextRequest{Name: "values", Count: 1})
	if err == nil {
		_, err = c.Renew(t.Context(), lease.RenewRequest{Resource: "shared", Token: held.Token})
	}
	if err == nil {
		err = c.Release(t.Context(), lease.ReleaseRequest{Resource: "shared", Token: held.Token})
	}
	return []string{fmt.Sprint("token ", held.Token), fmt.Sprint("value ", values.First)}, err
}

// testDataMoves opens a data directory with a snapshot and a log, and a backup, on another architecture.
func testDataMoves(t *testing.T, from, to, store string) {
	s := serve(t, from, "--log-store", store, "--token-floor", "1000")
	paths := populate(s, "snapshot")
	forceSnapshot(s)
	paths = slices.Concat(paths, populate(s, "log"))
	written, last := readBack(s, paths), s.cli(from, "acquire", "last", "--ttl", "1h")
	wantExamples(t, written, "/v1/leases?prefix=snapshot .leases[2].metadata.job = 7")
	backup := filepath.Join(t.TempDir(), "backup")
	s.cli(from, "snapshot", "save", backup)

	s.restart(to)
	wantKept(t, written, readBack(s, paths))
	wantAbove(t, s.cli(to, "acquire", "moved"), last)

	restored := serve(t, to, "--token-floor", "1")
	restored.cli(to, "snapshot", "restore", backup, "--yes", "--other-cluster", "--token-floor", "1")
	wantKept(t, facts{
		"/v1/tokens/" + last + " .resources[0] = last": true,
		"/v1/sequences/log/started .frozen = true":     true,
	}, readBack(restored, []string{"/v1/tokens/" + last, "/v1/sequences/log/started"}))
	wantAbove(t, restored.cli(to, "acquire", "last"), last)
}
