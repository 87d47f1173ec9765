package cluster

import (
	"bytes"
	"testing"
	"time"

	"github.com/highwater/highwater/cluster/internal/nodetest"
	"github.com/highwater/highwater/fsm"
	"github.com/highwater/highwater/lease"
)

// A cluster of the first release keeps its level until every member is upgraded. Until then, its log must stay readable
// by the old binary.
//
// Not parallel: it changes fsm.NewestLevel, as an upgrade does.
func TestQuotasWaitForTheFeatureLevel(t *testing.T) {
	newest := fsm.NewestLevel
	defer func() { fsm.NewestLevel = newest }()
	simulate(t, func(t *testing.T) {
		fsm.NewestLevel = fsm.LevelTenants - 1
		c := startCluster(t, 3, nil)
		c.mustAcquire(c.leader(), "before", time.Hour)
		c.stopAll()
		fsm.NewestLevel = newest
		c.start("n1")
		c.start("n2")
		c.waitReady("n1", "n2")

		limited := lease.Caller{Name: "noisy", Quota: lease.Quota{Leases: 1, Sequences: 1}}
		acquireLimited := func(resource string) error {
			r := acquire(resource, "h", time.Hour)
			r.Caller = limited
			_, err := c.leader().Acquire(c.context(), r)
			return err
		}
		for _, resource := range []string{"a", "b"} {
			if err := acquireLimited(resource); err != nil {
				t.Fatalf("acquiring %s below the level of quotas: %v", resource, err)
			}
		}
		next := fsm.Next{Sequence: "s", Count: 1, Caller: limited}
		encode, err := c.leader().encoder(c.context(), next)
		if err != nil {
			t.Fatal(err)
		}
		next.Caller.Quota = lease.Quota{}
		if got, want := encode(nil), fsm.AppendCommand(nil, next); !bytes.Equal(got, want) {
			t.Errorf("the command is encoded as %x, want %x, which has no quota", got, want)
		}

		c.start("n3")
		c.waitReady(c.names...)
		c.eventually("the level rises", func() bool { return c.leader().Status().FeatureLevel == newest })
		nodetest.WantError(t, acquireLimited("c"), "quota of leases")
	})
}
