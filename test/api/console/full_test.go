//go:build slow

package console

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/lease"
)

func TestConsoleSaysFirstThatNewLeasesAreRefused(t *testing.T) {
	t.Parallel()
	b := newBrowser(t)
	n := startNodes(t, []string{testbin.Current(t)})[0]
	command := n.command
	restart := func(memory string) {
		n.kill()
		n.command = slices.Concat([]string{"env", "GOMEMLIMIT=" + memory}, command)
		n.start()
	}
	restart("64MiB")
	n.acquire("/first", "h", "")
	b.open(n.url(""))
	b.see("#health", "1 of 1 node healthy")
	b.miss("#health", "refused")

	c, err := client.New(client.Config{Endpoints: []string{n.url("")}, RetryFor: 2 * time.Second})
	b.check(err)
	defer c.Close()
	metadata := []byte(`{"a":"` + strings.Repeat("x", 4000) + `"}`)
	var fillers sync.WaitGroup
	for filler := range 16 {
		fillers.Go(func() {
			for i := range 500 {
				r := lease.AcquireRequest{Resource: fmt.Sprint(filler, "/", i), Holder: "h", TTL: time.Hour, Metadata: metadata}
				if _, err := c.Acquire(t.Context(), r); err != nil && strings.Contains(err.Error(), "the cluster is full") {
					return
				}
			}
		})
	}
	fillers.Wait()
	b.until(`/^New leases are refused: .*64 MiB, on n1 · .*1 of 1 node healthy/.test($('#health.bad').innerText)`)
	b.checkAccessible("full cluster")

	restart("1GiB")
	b.miss("#health", "refused")
	b.see("#health", "1 of 1 node healthy")
}
