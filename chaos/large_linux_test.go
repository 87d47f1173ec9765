//go:build slow

package chaos

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/highwater/highwater/lease"
)

// This test backs up and restores a state of 1 GiB (less outside a soak). Both stream, so no node holds a second
// copy in memory.
func TestLargeStateIsStreamedThroughBackups(t *testing.T) {
	heavy(t)
	program(t) // now, so that the compiler does not inherit GOGC
	// A node's real need shows only if it collects garbage promptly.
	t.Setenv("GOGC", "10")
	// This test is about memory, so a machine that is busy with it must not cause an election.
	c := startCluster(t, ClusterConfig{Args: []string{"--raft-timeout", "3s"}})
	cl := clientOf(t, c, 0)
	mib := size(64, 1024)
	began := time.Now()
	fillState(t, c, mib)
	t.Logf("%d MiB of state in %v", mib, time.Since(began).Round(time.Millisecond))

	path := filepath.Join(t.TempDir(), "backup")
	file, err := os.Create(path)
	must(t, err)
	defer file.Close()
	grown(t, c, "backup", mib, func() { must(t, cl.Backup(t.Context(), file, false)) })
	info, err := file.Stat()
	must(t, err)
	if info.Size() < int64(mib)<<20 {
		t.Errorf("a backup of %d bytes", info.Size())
	}
	_, err = file.Seek(0, 0)
	must(t, err)
	grown(t, c, "restore", mib, func() {
		done, err := cl.Restore(t.Context(), file, lease.RestoreRequest{})
		must(t, err)
		if done.LeasesEnded != mib*leasesPerMiB {
			t.Errorf("the restore reports %d leases", done.LeasesEnded)
		}
	})
	awaitReady(t, c, all(c)...)
}

const leasesPerMiB = 256

// fillState creates leases of about 4 KiB each.
func fillState(t *testing.T, c *Cluster, mib int) {
	t.Helper()
	metadata := fmt.Appendf(nil, `{"note":%q}`, strings.Repeat("n", 4000))
	var all sync.WaitGroup
	defer all.Wait()
	for w := range 4 {
		all.Go(func() {
			cl := clientOf(t, c, w)
			for i := w; i < mib*2; i += 4 {
				var batch lease.BatchRequest
				for k := range leasesPerMiB / 2 {
					batch.Operations = append(batch.Operations, lease.Operation{Acquire: &lease.AcquireRequest{
						Resource: fmt.Sprintf("large/%d/%d", i, k), Holder: "h", TTL: lease.MaxTTL, Metadata: metadata,
					}})
				}
				results, err := cl.Batch(t.Context(), batch)
				for _, r := range results {
					if r.Err != nil {
						err = r.Err
					}
				}
				if err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
}

// grown fails the test if a step raises any node's memory by more than half of the state's size.
func grown(t *testing.T, c *Cluster, what string, mib int, do func()) {
	t.Helper()
	before := make([]int, c.Size())
	for i := range before {
		must(t, os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", c.Process(i).Pid()), []byte("5"), 0)) // resets the peak
		before[i] = memory(t, c, i)
	}
	began := time.Now()
	do()
	took := time.Since(began).Round(time.Millisecond)
	for i := range before {
		more := memory(t, c, i) - before[i]
		t.Logf("%s of %d MiB in %v: n%d has %d MiB, and at most %d more", what, mib, took, i+1, before[i], more)
		if more > mib/2 {
			t.Errorf("n%d needs %d MiB more for a %s of %d MiB", i+1, more, what, mib)
		}
	}
}

// memory returns a process's peak, in MiB.
func memory(t *testing.T, c *Cluster, i int) int {
	t.Helper()
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", c.Process(i).Pid()))
	must(t, err)
	_, rest, _ := strings.Cut(string(b), "VmHWM:")
	kib, err := strconv.Atoi(strings.Fields(rest)[0])
	must(t, err)
	return kib >> 10
}
