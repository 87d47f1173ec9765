package chaos

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/launcher"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// The missed log takes longer to send than Raft's timeout for one request.
func TestFollowerCatchesUpOverAThinLink(t *testing.T) {
	mostlyWaits(t)
	const bitsPerSecond, batches, batchBytes = 10e6, 11, 125 * 4000
	links := NewLinks()
	c := startCluster(t, ClusterConfig{Links: links})
	leader := awaitLeader(t, c, -1)
	follower := others(c, leader)[0]
	must(t, c.Kill(follower))
	// All but the first are refused, so that the log grows and the state does not.
	large := lease.Operation{Acquire: &lease.AcquireRequest{
		Resource: "a", Holder: "h", TTL: time.Hour, Metadata: fmt.Appendf(nil, `{"x":%q}`, strings.Repeat("x", 4000)),
	}}
	writer := clientOf(t, c, leader)
	for range batches {
		testkit.Eventually(t, "a batch to be written", func() error {
			_, err := writer.Batch(t.Context(), lease.BatchRequest{Operations: slices.Repeat([]lease.Operation{large}, 125)})
			return err
		})
	}

	launcher.Throttle(links, launcher.NodeID(follower), bitsPerSecond)
	began := time.Now()
	must(t, c.Start(follower))
	awaitReady(t, c, follower)
	took, least := time.Since(began), time.Duration(batches*batchBytes*8/bitsPerSecond*float64(time.Second))
	t.Logf("caught up in %v; sending alone takes %v", took, least)
	if took < least {
		t.Error("the link was not thin")
	}
}
