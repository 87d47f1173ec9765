package costs

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/internal/testkit/cost"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/lease"
)

// BenchmarkCostRestore compares the restore of a backup into three nodes that have live leases with the last release's.
// A restore changes those leases, so each one gets a new cluster.
func BenchmarkCostRestore(b *testing.B) {
	binaries := []string{testbin.ReleasedAt(b, testbin.Latest()), testbin.Current(b)}
	for _, through := range []string{"command", "Go client"} {
		for _, leases := range []int{1500, 15000} {
			b.Run(fmt.Sprint(through, "/", leases, " leases"), func(b *testing.B) {
				var took [2]time.Duration
				for b.Loop() {
					for i, binary := range binaries {
						took[i] += timeRestore(b, binary, leases, through == "command")
					}
				}
				cost.Report(b, took[0], took[1], b.N)
			})
		}
	}
}

func timeRestore(b *testing.B, binary string, leases int, byCommand bool) time.Duration {
	const workers = 100
	c := clustertest.Start(b, clustertest.Config{Binary: binary})
	defer c.Close()
	shared := c.Client()
	var all sync.WaitGroup
	for worker := range workers {
		all.Go(func() {
			for i := worker; i < leases; i += workers {
				request := lease.AcquireRequest{Resource: fmt.Sprint("exports/", i), Holder: "host", TTL: time.Hour}
				if _, err := shared.Acquire(b.Context(), request); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
	var backup bytes.Buffer
	testkit.Must(b, shared.Backup(b.Context(), &backup, false))
	file := filepath.Join(b.TempDir(), "backup")
	testkit.Must(b, os.WriteFile(file, backup.Bytes(), 0o600))

	began := time.Now()
	if byCommand {
		testbin.Run(b, endpoints(c), binary, "snapshot", "restore", file, "--yes")
	} else {
		_, err := shared.Restore(b.Context(), &backup, lease.RestoreRequest{})
		testkit.Must(b, err)
	}
	return time.Since(began)
}
