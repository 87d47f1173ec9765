package kubernetes

import (
	"context"
	"fmt"
	"strings"

	"github.com/highwater/highwater/cmd/highwater/internal/kubectl"
	"github.com/highwater/highwater/cmd/highwater/internal/lostquorum"
)

// This file explains pods that cannot be scheduled, which can happen because a local volume ties its pod to one
// machine. recover-kubernetes has no permission to read PersistentVolumes or Nodes. It infers where a volume is from
// the machine on which its own temporary pod has mounted that volume.

// isUnscheduled reports whether a node has a volume, and a pod for which the scheduler has found no machine.
func (k *Recovery) isUnscheduled(n *lostquorum.Node) bool {
	return k.hasPod(n) && k.found.Pods[n.ID].Machine == "" && k.found.Claims[kubectl.ClaimOf(n.ID)].Volume != ""
}

// adviceOnLostVolume returns the advice for a volume that cannot be mounted. It also names the other volumes that may be
// lost, so that the user need not find each through another slow run.
func (k *Recovery) adviceOnLostVolume(lost string) string {
	advice := "If that volume is permanently lost, delete its claim and its pod"
	var others []string
	for _, n := range k.facts.Where(k.isUnscheduled) {
		if claim := kubectl.ClaimOf(n.ID); claim != lost && k.mountedOn[claim] == "" {
			others = append(others, claim)
		}
	}
	if others != nil {
		advice += ". Check the other volumes whose pods have no machine too: " + strings.Join(others, ", ")
	}
	return advice
}

// explainWait improves err, an error from waiting for the pods, if a pod cannot be scheduled because two nodes have
// their volumes on the same machine. That can happen if a temporary pod binds a volume while the nodes are stopped. The
// new error advises deleting one of those two volumes, but never a volume with the new cluster's data.
func (k *Recovery) explainWait(ctx context.Context, err error) error {
	f := &k.facts
	if k.list(ctx) != nil {
		return err
	}
	for _, waiting := range f.Where(k.isUnscheduled) {
		machine := k.mountedOn[kubectl.ClaimOf(waiting.ID)]
		for _, placed := range f.Nodes {
			if machine == "" || k.found.Pods[placed.ID].Machine != machine {
				continue
			}
			for _, id := range []string{waiting.ID, placed.ID} {
				if !f.Node(id).HasData && !k.cluster.IsMember(id) {
					return fmt.Errorf("%s has no machine, and its volume was last mounted on %s, which runs %s. If the volumes are local, "+
						"give %s a new one, which deletes any data that was set aside there, and run the same command again: "+
						"kubectl delete --namespace %s pvc/%s pod/%[4]s", waiting.ID, machine, placed.ID, id, k.request.Namespace, kubectl.ClaimOf(id))
				}
			}
		}
	}
	return err
}
