package apply

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/kubectl"
	"github.com/highwater/highwater/cmd/highwater/internal/recovery"
)

// mustRestart reports whether the pods of a new cluster, which is still paused, were started before the old data was
// set aside, or before the old cluster was named.
func (k *Kubernetes) mustRestart() bool {
	f := &k.facts
	isEarly := func(m *machine) bool {
		lacks := func(id string) bool { return !slices.Contains(k.reports[m.id].Replaces, id) }
		return m.running != nil && (slices.Contains(k.plan.recovery.cleared, m) || slices.ContainsFunc(k.replacedClusters(), lacks))
	}
	return !k.plan.recovery.begins() && !f.lineage.Recovery.Confirmed && !f.newCluster().grants() && slices.ContainsFunc(f.machines, isEarly)
}

func (k *Kubernetes) stopsPods() bool { return k.plan.recovery.begins() || k.mustRestart() }

// stop stops all pods or none, because that is all that a StatefulSet can do.
func (k *Kubernetes) stop(ctx context.Context) error {
	f := &k.facts
	if !k.stopsPods() {
		return nil
	}
	if err := k.checkNothingIsLost(ctx); err != nil {
		return fmt.Errorf("no pod was stopped: %w", err)
	}
	if f.rescued != nil {
		k.record.RescueDir = f.rescueDir
	}
	k.progress("stopping the pods")
	if err := k.scale(ctx, 0); err != nil {
		return err
	}
	return k.awaitDeletion(ctx, idsOf(f.machines))
}

// checkNothingIsLost looks at the running pods and the claims once more, because the user may have taken long to confirm.
func (k *Kubernetes) checkNothingIsLost(ctx context.Context) error {
	f := &k.facts
	for _, m := range f.where(func(m *machine) bool { return f.cluster.views[m.id].ClusterID != "" }) {
		if err := k.inspectNode(ctx, m); err != nil {
			return err
		}
		m.hasData = k.reports[m.id].HasData
		if k.plan.recovery.begins() && f.dataOfRunning(m).inMemory && !slices.ContainsFunc(f.rescued, func(b *backup) bool { return b.node == m.id }) {
			return errors.New("the files of " + m.id + " have disappeared since the plan was made: run the same command again")
		}
	}
	if err := k.list(ctx); err != nil {
		return err
	}
	if reasons := k.whyNotReady(); reasons != nil {
		return errors.New(strings.Join(reasons, "; "))
	}
	return nil
}

func (k *Kubernetes) scale(ctx context.Context, replicas int) error {
	if replicas > 0 { // a volume may have to move to another machine
		if err := k.deleteWorkers(ctx, len(k.workers)); err != nil {
			return err
		}
	}
	// The template of an earlier release's chart or manifest lacks the setting.
	change := kubectl.Change{Replicas: replicas, ReadReplaced: replicas > 0 && k.facts.lineage.Recovery.Started && !k.set.ReadsReplaced}
	if err := k.update(ctx, change); err != nil {
		return err
	}
	const attempts = 5 // the controller reorders the managers when it writes the status
	for range attempts {
		if k.api.Disown(ctx) == nil {
			return nil
		}
	}
	k.progress("warning: Helm 4 may report a conflict on replicas; pass --force-conflicts")
	return nil
}

// runRecover leaves the data directory and the log store to the variables of the nodes' template.
func (k *Kubernetes) runRecover(ctx context.Context, m *machine, action string, input []byte, flags ...string) (recovery.Report, error) {
	args := []string{"recover", "--json", "--node-id=" + m.id, "--pause"}
	if !slices.ContainsFunc(flags, func(flag string) bool { return strings.HasPrefix(flag, "--token-floor=") }) {
		args = append(args, "--token-floor=auto") // the nodes' HIGHWATER_TOKEN_FLOOR was for their first start
	}
	args = append(args, map[string][]string{"read": {"--dry-run"}, "recover": {"--yes"}, "restore": {"--yes", "--from-backup=-"}}[action]...)
	if reasons := k.whyNotStart(m.id); reasons != nil && action != "read" {
		return recovery.Report{}, errors.New(reasons[0])
	}
	output, err := k.inWorker(ctx, kubectl.ClaimOf(m.id), input, append(args, flags...)...)
	if failed, ok := errors.AsType[*kubectl.ExitError](err); ok {
		err = &scriptError{failed.Code, failed.Stderr}
	}
	report, err := readReport(string(output), err)
	if err != nil || action == "read" {
		return report, err
	}
	// At once, so that no sync can bring the old cluster back beside this one.
	return report, k.markReplaced(ctx)
}

// setAside relies on the data directory's lock, which a node holds if a sync has just started it.
func (k *Kubernetes) setAside(ctx context.Context, machines []*machine) error {
	for _, m := range machines {
		if k.found.Claims[kubectl.ClaimOf(m.id)].Volume == "" {
			continue
		}
		output, err := k.inWorker(ctx, kubectl.ClaimOf(m.id), nil, "recover-volumes", "set-aside")
		if err != nil {
			return fmt.Errorf("the data of %s was not set aside: %w", m.id, err)
		}
		if m.hasData {
			k.progress(fmt.Sprintf("moved the data of %s to %s", m.id, oneLine(string(output))))
		}
		m.hasData, m.data = false, nodeData{}
		if k.hasPod(m) && k.set.Replicas > 0 { // its next start can be minutes away
			if err := k.api.DeletePods(ctx, m.id); err != nil {
				return err
			}
		}
	}
	return nil
}

// startNewCluster also waits for the one other pod that gets a vote during the pause, because a new voter would start
// the finishing over.
func (k *Kubernetes) startNewCluster(ctx context.Context) error {
	f, c := &k.facts, k.cluster
	if reasons := k.whyNotStart(f.lineage.Recovery.Survivor); reasons != nil {
		return errors.New(reasons[0])
	}
	if err := cmp.Or(k.checkLocks(ctx), k.deleteWorkers(ctx, len(k.workers))); err != nil {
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
	if err := k.awaitNewCluster(ctx); err != nil {
		return k.explainWait(ctx, err)
	}
	_, err := c.await(ctx, min(time.Minute, f.Wait), func() bool {
		return c.serves(c.current.Leader) && len(votersOf(c.current)) >= min(2, k.replicas)
	})
	return err
}

func (k *Kubernetes) prepareResume(ctx context.Context) error { return k.checkLocks(ctx) }

func (k *Kubernetes) startOthers(ctx context.Context) error {
	c := k.cluster
	if err := k.deleteWorkers(ctx, len(k.workers)); err != nil {
		return err
	}
	lags := func(m *machine) bool { return !c.votes(m.id) }
	if done, err := c.await(ctx, k.facts.Wait, func() bool { return !slices.ContainsFunc(k.pods(), lags) }); err != nil {
		return err
	} else if !done {
		id := k.pods()[slices.IndexFunc(k.pods(), lags)].id
		unexplained := fmt.Errorf("%s does not serve: %s. Read its log", id, c.whyNotServing(id))
		return fmt.Errorf("the cluster is recovered, but %w", k.explainWait(ctx, unexplained))
	}
	if !c.grants() {
		return fmt.Errorf("the cluster is recovered, but grants nothing, because %s is paused", strings.Join(c.paused(), ", "))
	}
	return k.saveRecovery(ctx, func(record *recoveryRecord) { record.Finished = true })
}
