//go:build slow

package main

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit/clustertest"
)

func TestLockThatWaitsThroughALossOfQuorumReportsAnOutage(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(*clustertest.Cluster, int) error{
		"killed": (*clustertest.Cluster).Kill, "frozen": (*clustertest.Cluster).Pause,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cluster := clustertest.Start(t, clustertest.Config{Nodes: 3})
			c := newLockCase(t, cluster.Endpoints()...)
			c.acquire(0)
			p := c.sh("highwater lock $NAME --wait 8s --endpoints " + strings.Join(cluster.Endpoints(), ",") + " -- true")
			c.awaitWaiter()
			c.must(fail(cluster, 0))
			c.must(fail(cluster, 1))
			c.exits(p, exitNoLeader)
		})
	}
}
