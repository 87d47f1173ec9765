package lostquorum

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/highwater/highwater/cmd/highwater/internal/nodeapi"
	"github.com/highwater/highwater/cmd/highwater/internal/recovery"
)

// Run carries out a plan.
type Run struct {
	ID       string // a random ID, which also identifies a recovery that the run begins
	Site     Site
	Cluster  *nodeapi.Cluster
	Plan     *Plan
	Progress func(string)

	// Continuation says where tokens and sequences continue, once the run has got that far.
	Continuation *recovery.Plan
	// Frozen are the sequences that the run has left frozen, because it had no start value for them.
	Frozen []string
}

// Execute takes the recovery's steps in order, and stops at the first failure.
func (r *Run) Execute(ctx context.Context) error {
	steps := []func(context.Context) error{r.checkStillDown, r.Site.TakeOver}
	if r.Plan.Begins() {
		steps = append(steps, r.begin, r.rescue, r.checkStillDown, r.Site.Stop, r.makeNewCluster)
	} else {
		steps = append(steps, r.noteStarts, r.Site.Stop, func(ctx context.Context) error { return r.Site.SetAside(ctx, r.Plan.Cleared) })
	}
	if r.Plan.Begins() || r.Site.Facts().Lineage.Recovery.Phase != Finished {
		steps = append(steps, r.Site.StartNewCluster, r.finishRecovery, r.resume)
	}
	for _, step := range append(steps, r.Site.StartOthers) {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// checkStillDown fails if a cluster has begun to serve again since the plan was made.
func (r *Run) checkStillDown(ctx context.Context) error {
	if err := cmp.Or(r.Site.Observe(ctx), r.Site.CheckLocks(ctx)); err != nil {
		return err
	}
	f := r.Site.Facts()
	reasons := f.WhyNotDown()
	if r.Plan.Begins() && len(f.Leading()) > 0 && reasons == nil {
		reasons = []string{"the cluster has a leader again"}
	}
	if reasons != nil {
		return errors.New("no node was stopped: " + strings.Join(reasons, "; "))
	}
	return nil
}

// begin stores that a recovery has begun, which keeps a run without --recover from starting a node. If an earlier
// attempt was interrupted before it started a cluster, begin keeps that attempt's Record. The attempt may already have
// rewritten a node's data, or saved a backup.
func (r *Run) begin(ctx context.Context) error {
	f := r.Site.Facts()
	if f.newClusterMayHaveRun() {
		f.Lineage.Starts = f.Lineage.UsedStarts()
	}
	f.Lineage.Clusters = f.oldClusters()
	return Save(ctx, r.Site, func(record *Record) {
		if !record.IsRepeatable() {
			*record = Record{ID: r.ID, Phase: Stopping, Source: r.Plan.Source}
		}
	})
}

// makeNewCluster prepares the stopped nodes' disks for the new cluster. It writes the recovered state to one node,
// unless empty nodes are to form the cluster, and sets the other nodes' data aside. It starts no node, so it is safe to
// repeat.
func (r *Run) makeNewCluster(ctx context.Context) error {
	// Read the nodes' data again, because the last entry of a node's log is known only now that the node is stopped.
	if err := r.Site.InspectData(ctx); err != nil {
		return err
	}
	if reasons := r.whyNotRewrite(); reasons != nil {
		return errors.New("the nodes are stopped, but none was recovered: " + strings.Join(reasons, "; "))
	}
	f := r.Site.Facts()
	before, survivor := f.Lineage.Recovery, f.Candidates()[0]
	made := Record{ID: before.ID, Phase: Rewriting, Source: f.Source()}
	made.addStarts(f.Starts)
	f.Lineage.Clusters = f.oldClusters()
	if made.Source == FromBackup || made.Source == FromMemory {
		made.Backup = f.SourceBackup().Checksum()
	}
	if made.Source != FromNothing || f.Founders == nil {
		made.Survivor = survivor.ID
	}
	err := Save(ctx, r.Site, func(record *Record) { *record = made })
	if err == nil && made.Survivor != "" {
		err = r.recoverSurvivor(ctx, &made)
		if err != nil && made.Source == FromSurvivor && r.isUnchanged(ctx, survivor) {
			// The step has failed without changing the node's data. Restore the recovery's saved state from before the
			// step, so that the user can still abandon the recovery.
			err = errors.Join(err, Save(ctx, r.Site, func(record *Record) { *record = before }))
		}
	}
	if err == nil {
		err = r.Site.SetAside(ctx, slices.DeleteFunc(slices.Clone(r.Plan.Cleared), func(id string) bool { return id == made.Survivor }))
	}
	if err != nil {
		return err
	}
	made.Phase = Started
	f.Lineage.AddCluster(made.NewCluster)
	return Save(ctx, r.Site, func(record *Record) { *record = made })
}

// whyNotRewrite returns why it is unsafe to change the nodes' data, or nil. It repeats the checks that were made during
// planning, because stopping the nodes may have changed the facts.
func (r *Run) whyNotRewrite() []string {
	f := r.Site.Facts()
	if reasons := slices.Concat(r.Site.WhyNotReady(), f.whyNotFromSource()); reasons != nil {
		return reasons
	}
	isAsPlanned := f.Source() == r.Plan.Source || f.Source().isNewest() && r.Plan.Source.isNewest()
	if !isAsPlanned || slices.ContainsFunc(r.Plan.Cleared, func(id string) bool { return f.Node(id).Runs || f.Node(id).Crashing }) {
		return []string{"the nodes have changed since the plan was made"}
	}
	return nil
}

// isUnchanged reports whether a stopped node still has the data that was last read.
func (r *Run) isUnchanged(ctx context.Context, n *Node) bool {
	now, err := r.Site.ReadData(ctx, n.ID)
	return err == nil && now.FoundCluster == n.Data.FoundCluster && now.Paused == n.Data.Paused
}

// recoverSurvivor runs highwater recover on the node made.Survivor, and stores the new cluster's ID in made.
func (r *Run) recoverSurvivor(ctx context.Context, made *Record) error {
	f := r.Site.Facts()
	var flags []string
	if f.TokenFloor != 0 {
		flags = append(flags, fmt.Sprint("--token-floor=", f.TokenFloor))
	}
	if f.Force {
		flags = append(flags, "--force")
	}
	var content []byte
	switch made.Source {
	case FromNothing:
		flags = append(flags, "--without-backup")
	case FromBackup, FromMemory:
		content = f.SourceBackup().content
	}
	if made.Source != FromSurvivor {
		if err := r.Site.SetAside(ctx, []string{made.Survivor}); err != nil {
			return err
		}
	}
	r.Progress("recovering " + made.Survivor)
	done, err := r.Site.Rewrite(ctx, made.Survivor, content, flags...)
	if err != nil {
		return fmt.Errorf("%s was not recovered: %w", made.Survivor, err)
	}
	made.NewCluster = done.NewCluster
	if made.Source != FromSurvivor {
		f.Lineage.AddCluster(done.FoundCluster)
	}
	return nil
}
