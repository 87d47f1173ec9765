package kubernetes

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/kubectl"
	"github.com/highwater/highwater/cmd/highwater/internal/lostquorum"
	"github.com/highwater/highwater/cmd/highwater/internal/nodeapi"
	"github.com/highwater/highwater/cmd/highwater/internal/recovery"
)

// Facts implements [lostquorum.Site].
func (k *Recovery) Facts() *lostquorum.Facts { return &k.facts }

// mustRestart reports whether the pods of a new cluster that is still paused were started too early, and must be
// restarted. A pod is too early if it runs on old data that must be set aside, or if its HIGHWATER_REPLACES lacks an
// old cluster.
func (k *Recovery) mustRestart() bool {
	f := &k.facts
	isEarly := func(n *lostquorum.Node) bool {
		lacks := func(id string) bool { return !slices.Contains(k.reports[n.ID].Replaces, id) }
		return n.Runs && (slices.Contains(k.plan.Cleared, n.ID) || slices.ContainsFunc(k.replacedClusters(), lacks))
	}
	return !k.plan.Begins() && f.Lineage.Recovery.Phase < lostquorum.Confirmed && !f.NewCluster().Grants() && slices.ContainsFunc(f.Nodes, isEarly)
}

func (k *Recovery) stopsPods() bool { return k.plan.Begins() || k.mustRestart() }

// Stop stops the pods if the recovery is beginning, or if they must be restarted. It stops all of them, because a
// StatefulSet cannot stop selected pods.
func (k *Recovery) Stop(ctx context.Context) error {
	f := &k.facts
	if !k.stopsPods() {
		return nil
	}
	if err := k.checkNothingIsLost(ctx); err != nil {
		return fmt.Errorf("no pod was stopped: %w", err)
	}
	if f.Rescued != nil {
		k.record.RescueDir = f.RescueDir
	}
	k.progress("stopping the pods")
	if err := k.scale(ctx, 0); err != nil {
		return err
	}
	return k.awaitDeletion(ctx, lostquorum.IDsOf(f.Nodes))
}

// checkNothingIsLost fails if stopping the pods is no longer safe, as when a running node has lost its files since the
// plan was made. The user may have taken a long time to confirm the plan.
func (k *Recovery) checkNothingIsLost(ctx context.Context) error {
	f := &k.facts
	for _, n := range f.Where(func(n *lostquorum.Node) bool { return f.Cluster.Views[n.ID].ClusterID != "" }) {
		if err := k.inspectNode(ctx, n); err != nil {
			return err
		}
		n.HasData = k.reports[n.ID].HasData
		isSaved := slices.ContainsFunc(f.Rescued, func(b *lostquorum.Backup) bool { return b.Node == n.ID })
		if k.plan.Begins() && lostquorum.DataOfRunning(f.Cluster, n.ID, n.HasData).InMemory && !isSaved {
			return errors.New("the files of " + n.ID + " have disappeared since the plan was made: run the same command again")
		}
	}
	if err := k.list(ctx); err != nil {
		return err
	}
	if reasons := k.WhyNotReady(); reasons != nil {
		return errors.New(strings.Join(reasons, "; "))
	}
	return nil
}

func (k *Recovery) scale(ctx context.Context, replicas int) error {
	// Before starting the nodes, delete this run's temporary pods, which tie the volumes that they mount to a machine.
	if replicas > 0 {
		if err := k.deleteWorkers(ctx, len(k.workers)); err != nil {
			return err
		}
	}
	// Add HIGHWATER_REPLACES to the pod template, if it comes from an earlier release's chart or manifest that lacks the
	// setting.
	isStarted := k.record.Lineage.Recovery.Phase >= lostquorum.Started
	change := kubectl.Change{Replicas: replicas, ReadReplaced: replicas > 0 && isStarted && !k.set.ReadsReplaced}
	if err := k.update(ctx, change); err != nil {
		return err
	}
	// Remove this command from the StatefulSet's field managers, so that Helm can change the replicas again. Retry,
	// because that can fail if the StatefulSet controller reorders managedFields at the same time, by writing the
	// status.
	const attempts = 5
	for range attempts {
		if k.api.Disown(ctx) == nil {
			return nil
		}
	}
	k.progress("warning: Helm 4 may report a conflict on replicas; pass --force-conflicts")
	return nil
}

// runRecover runs highwater recover in a temporary pod that mounts the volume of the node id. The command takes the
// data directory and the log store from the environment variables in the StatefulSet's pod template.
func (k *Recovery) runRecover(ctx context.Context, id string, input []byte, flags ...string) (report recovery.Report, _ error) {
	args := []string{"recover", "--json", "--node-id=" + id, "--pause"}
	if !slices.ContainsFunc(flags, func(flag string) bool { return strings.HasPrefix(flag, "--token-floor=") }) {
		// Override any HIGHWATER_TOKEN_FLOOR in the pod's settings, which was meant for the cluster's first start.
		args = append(args, "--token-floor=auto")
	}
	output, err := k.inWorker(ctx, kubectl.ClaimOf(id), input, append(args, flags...)...)
	if failed, ok := errors.AsType[*kubectl.ExitError](err); ok {
		failed.Stderr = lostquorum.DetailOf(failed.Stderr)
	}
	if err != nil {
		return report, err
	}
	return report, json.Unmarshal(output, &report)
}

// ReadData implements [lostquorum.Site].
func (k *Recovery) ReadData(ctx context.Context, id string) (recovery.Report, error) {
	return k.runRecover(ctx, id, nil, "--dry-run")
}

// Rewrite runs highwater recover on a node's volume. It then immediately adds the old cluster's ID to
// HIGHWATER_REPLACES, which keeps the pods with old data from starting. Otherwise a tool such as Argo CD could start
// the old cluster as well as the new cluster.
func (k *Recovery) Rewrite(ctx context.Context, id string, backup []byte, flags ...string) (recovery.Report, error) {
	if reasons := k.whyNotStart(id); reasons != nil {
		return recovery.Report{}, errors.New(reasons[0])
	}
	if backup != nil {
		flags = append(flags, "--from-backup=-")
	}
	done, err := k.runRecover(ctx, id, backup, append(flags, "--yes")...)
	if err == nil {
		err = k.markReplaced(ctx)
	}
	if n := k.facts.Node(id); err == nil {
		n.HasData, n.Data = true, lostquorum.DataOfRewritten(done)
	}
	return done, err
}

// SetAside moves the nodes' files aside. If a tool such as Argo CD has just started a node, the node's lock on its data
// directory makes the move fail.
func (k *Recovery) SetAside(ctx context.Context, ids []string) error {
	for _, id := range ids {
		n := k.facts.Node(id)
		if k.found.Claims[kubectl.ClaimOf(n.ID)].Volume == "" {
			continue
		}
		output, err := k.inWorker(ctx, kubectl.ClaimOf(n.ID), nil, "recover-volumes", "set-aside")
		if err != nil {
			return fmt.Errorf("the data of %s was not set aside: %w", n.ID, err)
		}
		if n.HasData {
			k.progress(fmt.Sprintf("moved the data of %s to %s", n.ID, bytes.TrimSpace(output)))
		}
		n.HasData, n.Data = false, lostquorum.Data{}
		// Delete the pod, so that it starts again at once. Its next automatic restart could be minutes away.
		if k.hasPod(n) && k.set.Replicas > 0 {
			if err := k.api.DeletePods(ctx, n.ID); err != nil {
				return err
			}
		}
	}
	return nil
}

// StartNewCluster starts the pods, and waits until the new cluster serves. It also waits until a second pod has become
// a voter, after which a paused cluster promotes no further pod. The voters must be settled before the floor is raised,
// because a later change of voters would make it necessary to repeat the work of finish-recovery.
func (k *Recovery) StartNewCluster(ctx context.Context) error {
	f, c := &k.facts, k.cluster
	if reasons := k.whyNotStart(f.Lineage.Recovery.Survivor); reasons != nil {
		return errors.New(reasons[0])
	}
	if err := cmp.Or(k.CheckLocks(ctx), k.deleteWorkers(ctx, len(k.workers))); err != nil {
		return err
	}
	if err := k.markReplaced(ctx); err != nil {
		return err
	}
	if k.set.Replicas == 0 {
		k.progress("starting the pods; the empty ones join by themselves")
		if err := k.scale(ctx, k.replicas); err != nil {
			return err
		}
	}
	if err := f.AwaitNewCluster(ctx, c); err != nil {
		return k.explainWait(ctx, err)
	}
	_, err := c.Await(ctx, min(time.Minute, f.Wait), func() bool {
		return c.Serves(c.Current.Leader) && len(nodeapi.VotersOf(c.Current)) >= min(2, k.replicas)
	})
	return err
}

// PrepareResume only checks that no other run has taken over. No setting needs to change, because the pause is stored in
// the nodes' data.
func (k *Recovery) PrepareResume(ctx context.Context) error { return k.CheckLocks(ctx) }

// StartOthers only waits for the remaining nodes, because the StatefulSet starts all pods together.
func (k *Recovery) StartOthers(ctx context.Context) error {
	c := k.cluster
	if err := k.deleteWorkers(ctx, len(k.workers)); err != nil {
		return err
	}
	lags := func(n *lostquorum.Node) bool { return !c.Votes(n.ID) }
	if done, err := c.Await(ctx, k.facts.Wait, func() bool { return !slices.ContainsFunc(k.pods(), lags) }); err != nil {
		return err
	} else if !done {
		id := k.pods()[slices.IndexFunc(k.pods(), lags)].ID
		unexplained := fmt.Errorf("%s does not serve: %s. Read its log", id, c.WhyNotServing(id))
		return fmt.Errorf("the cluster is recovered, but %w", k.explainWait(ctx, unexplained))
	}
	if !c.Grants() {
		return fmt.Errorf("the cluster is recovered, but grants nothing, because %s is paused", strings.Join(c.Paused(), ", "))
	}
	return lostquorum.Save(ctx, k, func(record *lostquorum.Record) { record.Phase = lostquorum.Finished })
}
