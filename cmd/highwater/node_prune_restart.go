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
// ordinal. The chart's check.yaml applies the same rule to the pods' readiness.
//
// Kubernetes restarts the pods from the highest ordinal down, and waits for each. Before version 1.37, it does so even
// if a pod with a lower ordinal is down. The update is therefore allowed in two cases:
//
//   - The cluster can lose one more voter.
//   - Every pod that is not a healthy, unpaused voter restarts before any pod that is. Such a pod is about to join, or
//     is where a failed upgrade stopped.
//
// A healthy cluster of one or two nodes passes by the second rule, although no restart of it can keep the quorum.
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
