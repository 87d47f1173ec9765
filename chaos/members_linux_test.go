package chaos

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// This test runs the membership cases on one cluster under load. Its nodes are in network namespaces, and find each
// other by name.
func TestMembersCanChangeUnderLoad(t *testing.T) {
	mostlyWaits(t)
	if os.Geteuid() != 0 {
		t.Skip("network namespaces need root")
	}
	network, err := NewNetwork(3)
	must(t, err)
	c := startCluster(t, ClusterConfig{Network: network})
	h := NewHistory()
	rules := somethingHappened(4)
	caller := newCaller(t, "holder", h)
	held := wantOK(t, caller.Acquire(t.Context(), c.Endpoint(0), "long/held", time.Hour))
	clusterID := view(t, c, 0).ClusterID
	underLoad(t, eightClients(c), h, rules, func() {
		for _, one := range []struct {
			name string
			test func(*testing.T, *Cluster, *History)
		}{
			{"newAddresses", newAddresses},
			{"wipedUnderItsName", wipedUnderItsName},
			{"stateOfAnother", stateOfAnother},
			{"removedAndAddedAgain", removedAndAddedAgain},
		} {
			if !t.Run(one.name, func(t *testing.T) { one.test(t, c, h) }) {
				t.FailNow()
			}
			awaitSuccesses(t, h, 200)
		}
	})
	for i := range c.Size() {
		if v := view(t, c, i); v.ClusterID != clusterID || len(v.Nodes) != c.Size() {
			t.Errorf("n%d is of cluster %s with %d nodes, and was of %s", i+1, v.ClusterID, len(v.Nodes), clusterID)
		}
		if got := wantOK(t, caller.Get(t.Context(), c.Endpoint(i), "long/held")); got.Token != held.Token {
			t.Errorf("the lease had token %d, and has %d", held.Token, got.Token)
		}
	}
	judge(t, h, rules)
}

// newAddresses restarts the nodes at new addresses under their old names: one at a time, and then all at once.
func newAddresses(t *testing.T, c *Cluster, h *History) {
	for i := range size(1, c.Size()) {
		stop(t, c, i)
		must(t, c.Move(i))
		must(t, c.Start(i))
		awaitReady(t, c, i)
		awaitSuccesses(t, h, 200)
	}
	for i := range c.Size() {
		must(t, c.Kill(i))
		must(t, c.Move(i))
	}
	must(t, c.StartAll())
	awaitReady(t, c, all(c)...)
}

// refused starts n1, which must exit with a reason while the others continue.
func refused(t *testing.T, c *Cluster, h *History, reason string) {
	t.Helper()
	must(t, c.Start(0))
	testkit.Until(t, "n1 to exit", func() bool { return !c.Process(0).Running() })
	if said := lastLines(c.Log(0), 2); c.Process(0).ExitCode() != 1 || !strings.Contains(said, reason) {
		t.Errorf("code %d, without %q: %s", c.Process(0).ExitCode(), reason, said)
	}
	awaitSuccesses(t, h, 100)
}

// wipedUnderItsName starts a node with an empty disk and its usual flags.
func wipedUnderItsName(t *testing.T, c *Cluster, h *History) {
	must(t, c.Kill(0))
	must(t, c.Wipe(0))
	refused(t, c, h, "remove n1 from the cluster if it is still listed there, then start it with --join")
}

// stateOfAnother tries to join a node that has another cluster's state.
func stateOfAnother(t *testing.T, c *Cluster, h *History) {
	another := startCluster(t, ClusterConfig{Nodes: 1})
	id := view(t, another, 0).ClusterID
	stop(t, another, 0)
	must(t, c.Wipe(0))
	must(t, os.Rename(another.DataDir(0), c.DataDir(0)))
	c.Joins(0)
	refused(t, c, h, "cluster "+id+", not ")
	must(t, c.Wipe(0))
}

// removedAndAddedAgain removes a node and adds one with the same ID, which then leads and follows again.
func removedAndAddedAgain(t *testing.T, c *Cluster, h *History) {
	cl := clientOf(t, c, 1)
	must(t, cl.RemoveNode(t.Context(), "n1"))
	must(t, c.Start(0))
	testkit.Eventually(t, "n1 to vote", func() error { return c.Whole(t.Context()) })
	for _, to := range []string{"n1", "n2"} {
		testkit.Eventually(t, to+" to lead", func() error {
			_, err := cl.MoveLeader(t.Context(), to)
			if errors.Is(err, &lease.Error{Code: lease.CodeRefused}) {
				return err
			}
			must(t, err)
			return nil
		})
		awaitSuccesses(t, h, 100)
	}
	awaitReady(t, c, 0)
	if p := c.Process(0); !p.Running() {
		t.Error(fmt.Sprint("n1 has ended with code ", p.ExitCode()))
	}
}
