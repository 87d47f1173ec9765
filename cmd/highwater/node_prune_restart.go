package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/highwater/highwater/httpapi/wire"
)

// restartOverride is the remedy for every failure of --check-restart.
const restartOverride = "repair the cluster first; to override this check, set scaleDownHook.enabled=false or pass " +
	"--no-hooks, and do not lower replicas (see Upgrade in docs/deploy.md)"

// checkRestart returns an error if a StatefulSet's rolling update could lose the quorum. pods lists the node IDs by
// ordinal. The controller restarts pods from the last to the first and waits for each, but before Kubernetes 1.37 it
// ignores the state of the pods that it has not reached. The chart's check.yaml applies the same rule to readiness.
//
// The update is safe if one more voter may fail. Otherwise it can proceed only if the controller reaches every pod that
// is not a healthy voter before it reaches any healthy voter. A pod that is not a healthy voter is about to join, or is
// where a failed upgrade stopped. A voter that was left paused counts as unhealthy.
//
// A healthy cluster of one or two nodes therefore passes, although no restart of it can keep the quorum.
func checkRestart(seen wire.Cluster, pods []string, rollback bool) error {
	if seen.Tolerance() > 0 {
		return nil
	}
	if len(seen.BrokenLinks) > 0 && !rollback {
		link := seen.BrokenLinks[0]
		return fmt.Errorf("restarting a node could lose the quorum; %s cannot reach %s", link.From, link.To)
	}
	var unfit []string
	safe, paused := true, leftPaused(seen)
	for _, id := range pods {
		i := slices.IndexFunc(seen.Nodes, func(m wire.Node) bool { return m.ID == id })
		voter := i >= 0 && seen.Nodes[i].Role != wire.RoleNonvoter
		switch {
		case slices.Contains(paused, id):
			unfit = append(unfit, id+" (paused)")
		case voter && seen.Nodes[i].Healthy:
			safe = safe && len(unfit) == 0
		default:
			unfit = append(unfit, id)
		}
	}
	if safe {
		return nil
	}
	return fmt.Errorf("restarting a node could lose the quorum; not a healthy voter: %s", strings.Join(unfit, ", "))
}
