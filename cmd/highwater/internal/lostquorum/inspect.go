package lostquorum

import (
	"cmp"
	"context"
	"encoding/json/v2"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/nodeapi"
	"github.com/highwater/highwater/cmd/highwater/internal/recovery"
	"github.com/highwater/highwater/httpapi/wire"
)

// SettleTime is enough for a cluster to notice a lost node, and to elect another leader.
const SettleTime = 8 * time.Second

// AwaitLossOfLeader gives nodes that have only just lost their quorum the time to notice that they have no leader. It
// then updates site.Facts.
func AwaitLossOfLeader(ctx context.Context, site Site, c *nodeapi.Cluster) error {
	f := *site.Facts()
	works := func() bool {
		f.Cluster = c.State
		return f.WorkingNode() != ""
	}
	if limit := min(SettleTime, f.Wait); works() {
		gone, err := c.Await(ctx, limit, func() bool { return !works() })
		if gone {
			_, err = c.Await(ctx, limit, works) // wait for a new leader, because the cluster may only have been holding an election
		}
		if err != nil {
			return err
		}
	}
	return site.Observe(ctx)
}

// AwaitNewCluster waits until the cluster that the recovery has made serves.
func (f *Facts) AwaitNewCluster(ctx context.Context, c *nodeapi.Cluster) error {
	serves, err := c.Await(ctx, f.Wait, func() bool { return c.Serves(c.Current.Leader) && f.Lineage.Made(c.Current.ClusterID) && !c.IsSplit() })
	if !serves {
		// Explain the failure by the state of the recovered node. If empty nodes form the cluster, any node will do.
		first := cmp.Or(f.Lineage.Recovery.Survivor, f.Nodes[0].ID)
		return cmp.Or(err, errors.New("the new cluster does not serve: "+c.WhyNotServing(first)))
	}
	return nil
}

// DataOfRunning describes the state of the running node id, from what that node's API has reported in c. The node must
// belong to a cluster.
func DataOfRunning(c nodeapi.State, id string, hasData bool) Data {
	view := c.Views[id]
	return Data{
		FoundCluster: view.ClusterID, Members: nodeapi.VotersOf(view), Term: view.Term, Index: view.CommitIndex, LastToken: view.LastToken,
		Paused: slices.Contains(c.Paused(), id), InMemory: !hasData || slices.Contains(nodeapi.LostTheirFiles(view), id),
	}
}

// DataOfRewritten describes a node's state after highwater recover has reported success.
func DataOfRewritten(done recovery.Report) Data {
	return Data{FoundCluster: done.NewCluster, Paused: true}
}

// DetailOf returns the error message in the stderr of highwater recover --json, where it is one JSON line among the
// log's lines. If there is no such line, it returns all of stderr.
func DetailOf(stderr string) string {
	for line := range strings.Lines(stderr) {
		var problem wire.Problem
		if json.Unmarshal([]byte(line), &problem) == nil && problem.Detail != "" {
			return problem.Detail
		}
	}
	return stderr
}
