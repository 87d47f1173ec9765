package apply

import (
	"context"
	"fmt"
	"strings"

	"github.com/highwater/highwater/cmd/highwater/internal/kubectl"
)

// A local volume ties its pod to one machine. The command may read neither volumes nor Nodes, so it can only advise, from
// where its workers have run.

// isUnscheduled reports whether a node has a volume, and a pod for which the scheduler has found no machine.
func (k *Kubernetes) isUnscheduled(m *machine) bool {
	return k.hasPod(m) && k.found.Pods[m.id].Machine == "" && k.found.Claims[kubectl.ClaimOf(m.id)].Volume != ""
}

// adviceOnLostVolume names the other volumes that may be lost too, each of which would cost another run and its wait.
func (k *Kubernetes) adviceOnLostVolume(lost string) string {
	advice := "If that volume is lost for good, delete its claim and its pod"
	var others []string
	for _, m := range k.facts.where(k.isUnscheduled) {
		if claim := kubectl.ClaimOf(m.id); claim != lost && k.mountedOn[claim] == "" {
			others = append(others, claim)
		}
	}
	if others != nil {
		advice += ". Check the other volumes whose pods have no machine too: " + strings.Join(others, ", ")
	}
	return advice
}

// explainWait replaces the error of a wait for the pods, if two volumes are on one machine. That can happen if a worker
// binds a claim while the pods are stopped. It never advises deleting a claim that has the new cluster's data.
func (k *Kubernetes) explainWait(ctx context.Context, err error) error {
	f := &k.facts
	if k.list(ctx) != nil {
		return err
	}
	for _, waiting := range f.where(k.isUnscheduled) {
		machine := k.mountedOn[kubectl.ClaimOf(waiting.id)]
		for _, placed := range f.machines {
			if machine == "" || k.found.Pods[placed.id].Machine != machine {
				continue
			}
			for _, id := range []string{waiting.id, placed.id} {
				if !f.machine(id).hasData && !k.cluster.isMember(id) {
					return fmt.Errorf("%s has no machine, and its volume was last mounted on %s, which runs %s. If the volumes are local, "+
						"give %s a new one, which deletes any data that was set aside there, and run the same command again: "+
						"kubectl delete --namespace %s pvc/%s pod/%[4]s", waiting.id, machine, placed.id, id, k.request.Namespace, kubectl.ClaimOf(id))
				}
			}
		}
	}
	return err
}
