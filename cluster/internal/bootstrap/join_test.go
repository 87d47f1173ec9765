package bootstrap

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

var errUnauthenticated = errors.New("unauthenticated")

func TestErrorAtJoinFormsNoCluster(t *testing.T) {
	t.Parallel()
	for name, cluster := range map[string]string{"it hid a cluster": "old", "it hid nothing": ""} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSeeds(t, "n1")[0]
			var calls atomic.Int32
			s.find = func(context.Context) (string, error) {
				if calls.Add(1) <= 3 {
					return "", errUnauthenticated
				}
				return cluster, nil
			}
			s.start()
			o := await(t, s.begin(t.Context()))
			if o.err != nil || calls.Load() <= 3 || o.id.Joined() != (cluster != "") {
				t.Fatalf("after %d calls: %+v, %v", calls.Load(), o.id, o.err)
			}
			s.log.Wait(t, "--join to show whether a cluster exists: unauthenticated")
		})
	}
}

// Behind a load balancer, a node without an API key meets no error until the others are ready.
func TestErrorAtJoinIsIgnoredOnceAQuorumHasFormed(t *testing.T) {
	t.Parallel()
	seeds := newSeeds(t, "n1", "n2", "n3")
	for _, s := range seeds {
		s.start()
	}
	last := seeds[2]
	var calls atomic.Int32
	last.find = func(context.Context) (string, error) {
		calls.Add(1)
		return "", errUnauthenticated
	}
	first := await(t, seeds[0].begin(t.Context()))
	run := last.begin(t.Context())
	testkit.Until(t, "n3 to wait or return", func() bool { return calls.Load() > 2 || len(run) > 0 })
	if len(run) > 0 {
		t.Fatalf("n3 did not wait for a quorum: %+v", <-run)
	}
	await(t, seeds[1].begin(t.Context()))
	if o := await(t, run); o.err != nil || o.id.ClusterID != first.id.ClusterID {
		t.Fatalf("n3 is %+v, %v; want cluster %s", o.id, o.err, first.id.ClusterID)
	}
	wantBootstrapped(t, last)
}
